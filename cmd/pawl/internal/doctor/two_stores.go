package doctor

// TwoStores reports that the hosts of the URL lead to two stores. Nothing else of the store
// counts then, so it concludes the exam.
func (e *Exam) TwoStores(check, do, what string, args ...any) {
	e.Found(check, Fail, "", do, what, args...)
	no := Breaks("the URL names two stores (" + check + ")")
	var table [4]Guarantee
	for i, f := range []Fault{ClockJump, Restart, Failover, Partition} {
		table[i] = Guarantee{f, no, no, no}
	}
	e.Conclude(table, no, no, no)
}
