package main

func admissionMutants() []mutant {
	const dir = "driver/drivertest"
	return []mutant{
		{"drivertest: any number of checks are awake", dir + "/admission.go", []change{{" || a.running-a.asleep >= maxAwake", ""}},
			suite{dir, "TestFewChecksBeginOnASlowStore"}},
	}
}
