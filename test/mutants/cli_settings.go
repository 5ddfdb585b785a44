package main

func cliSettingMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"CLI settings: " + name, "cmd/pawl/" + file + ".go", []change{{from, to}}, suite{"cmd/pawl", test}}
	}
	return []mutant{
		in("keep", "a configured TTL shortens a lock", "ttl <= hs[i].TTL", "ttl == 0", "TestSettingsAreInForce/ttl"),
		in("run", "a configured minimum hold fails a step", `ignoreSetting(cmd.Flags().Lookup("min-hold"))`, "", "TestSettingsAreInForce/min-hold"),
		in("forpid", "the keeper reads the configuration", "PersistentPreRun: skipConfiguration,", "", "TestScripts/for-pid-config"),
		{"CLI settings: Open is silent about a second query", "storeurl/opener.go", []change{{`u.warning != ""`, "false"}},
			suite{"storeurl", "TestOpenWarnsOfASecondQueryAndKeepsTheValue"}},
	}
}
