package testserver

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/race"
)

func TestAPoolHasOneSlotForEachProcessor(t *testing.T) {
	dir := t.TempDir()
	var free func()
	for i := range processors {
		if free = starting.try(t, dir); free == nil {
			t.Fatalf("slot %d is taken, want it free", i)
		}
		defer free()
	}
	if starting.try(t, dir) != nil {
		t.Fatal("got more slots than processors")
	}
	free()
	if free = starting.try(t, dir); free == nil {
		t.Fatal("got no slot, want the one that was freed")
	}
	free()
}

func TestATestInTheWrongRunLeavesItsName(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir()) // use private pools
	list := filepath.Join(t.TempDir(), "later")
	for _, c := range []struct {
		name, list string
		need       Need
		runs       bool
	}{
		{"go_test", "", Machine, true},
		{"processor", list, Processor, true},
		{"watched", list, RaceDetector, race.Enabled},
		{"large", list, NoRaceDetector, false},
		{"machine", list, Machine, false},
	} {
		ran := false
		t.Run(c.name, func(t *testing.T) {
			t.Setenv(LaterEnv, c.list)
			Needs(t, c.need)
			ran = true
		})
		if ran != c.runs {
			t.Errorf("%s: got ran=%v, want %v", c.name, ran, c.runs)
		}
	}
	want := `{"Test":"` + t.Name() + `/large","Needs":["no race detector"]}` + "\n" +
		`{"Test":"` + t.Name() + `/machine","Needs":["the machine to itself"]}` + "\n"
	if !race.Enabled {
		want = `{"Test":"` + t.Name() + `/watched","Needs":["the race detector"]}` + "\n" + want
	}
	if got, err := os.ReadFile(list); string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}
