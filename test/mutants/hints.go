package main

// hintMutants break the hints for common mistakes, or let them show a password.
func hintMutants() []mutant {
	in := func(file, name, from, to, test string) mutant {
		return mutant{"hints: " + name, "cmd/pawl/" + file, []change{{from, to}}, suite{"cmd/pawl", test}}
	}
	return []mutant{
		in("suggest.go", "a suggested command shows a password without its colon", "if p.mustHideUser(*s) {", "if false {", "TestRedisScripts"),
		in("show.go", "a free lock is reported as held", "err == nil && view.Held(state) {", "err == nil || view.Held(state) {", "TestRedisScripts"),
		in("internal/proc/starterror.go", "the value of a variable is shown", "withoutValue(name)", "name", "TestScripts"),
	}
}
