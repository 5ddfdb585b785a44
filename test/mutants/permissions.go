package main

func permissionMutants() []mutant {
	in := func(name, file, old, new, test string) mutant {
		return mutant{"Redis permissions: " + name, "cmd/pawl/internal/stores/redis/" + file, []change{{old, new}}, suite{"cmd/pawl/internal/doctor", test}}
	}
	return []mutant{
		in("a denied SELECT is blamed on other commands", "denials.go", `return "+select"`, `return ""`, "TestEachRightThatIsMissing"),
		in("a denied key is blamed on its command", "rights.go", "case !patternDenied(err):", "default:", "TestOnlyMissingPermissionsAreAdvised"),
	}
}
