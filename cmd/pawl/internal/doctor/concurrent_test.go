package doctor_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func TestConcurrentChecksShareTheirTimeAndKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &doctor.Exam{Report: new(doctor.Report)}
		e.Found("A", doctor.Pass, "first", "", "fine")
		check := func(server string, takes time.Duration) func(*doctor.Exam) {
			return func(e *doctor.Exam) {
				time.Sleep(takes)
				if !e.Has("A", doctor.Pass) || e.Failed("B") {
					t.Errorf("%s: got %v, want only the earlier finding", server, e.Report.Findings)
				}
				e.Found("A", doctor.Pass, server, "", "fine")
				e.Found("B", doctor.Fail, server, "", "broken")
			}
		}

		began := time.Now()
		e.Concurrently([]func(*doctor.Exam){check("slow", 2*time.Second), check("quick", time.Second)})
		const want = "[{A PASS [first slow quick] fine } {B FAIL [slow quick] broken }]"
		if got := fmt.Sprint(e.Report.Findings); got != want || time.Since(began) != 2*time.Second {
			t.Errorf("got %s after %v, want %s after 2s", got, time.Since(began), want)
		}
	})
}
