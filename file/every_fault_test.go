package file_test

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/faulttest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestEveryFaultAtEveryRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("many plays wait for the timeout of a request")
	}
	t.Parallel()
	testserver.Needs(t, testserver.NoRaceDetector)
	dir := inMemory(t)
	faulttest.Run(t, 48, func(t *testing.T, in *faulttest.Injector) driver.Backend {
		return faulttest.InProcess(open(t, dir), in)
	})
}

// Each restart of a backend is simulated as a power cut. The test runs in virtual time, so faulttest
// also checks the remaining TTLs.
func TestEveryFaultAtEveryRequestWithPowerCuts(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it: it has hundreds of plays")
	}
	testserver.Needs(t, testserver.NoRaceDetector)
	faulttest.RunVirtual(t, func(t *testing.T) faulttest.Connect {
		m := &playMachine{t: t, dir: inMemory(t), booted: time.Now()}
		return func(_ *testing.T, in *faulttest.Injector) driver.Backend {
			in.OnRestart(m.cutPower)
			p := &playProcess{m.open()}
			m.processes = append(m.processes, p)
			return faulttest.InProcess(p, in)
		}
	})
}

// A playMachine simulates the machine and the lock directory of one faulttest scenario.
type playMachine struct {
	t         *testing.T
	dir       string
	boots     int
	booted    time.Time
	processes []*playProcess
	flushed   sync.Map // each file's content at its last flush, by path
}

// A playProcess is a process on a playMachine. It gets a new backend after each reboot.
type playProcess struct{ driver.Backend }

func (m *playMachine) open() driver.Backend {
	booted := m.booted
	b, err := file.NewAt(m.dir, fmt.Sprint("boot", m.boots), func() time.Duration { return time.Since(booted) }, time.Now)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { b.Close() })
	file.Unwatch(b) // a goroutine that blocks in the kernel would stop virtual time
	file.OnFlush(b, func(f *os.File) error {
		text, err := os.ReadFile(f.Name())
		m.flushed.Store(f.Name(), text)
		return err
	})
	return b
}

// cutPower reverts each file to its last flush, and restarts all processes.
func (m *playMachine) cutPower() {
	for _, p := range m.processes {
		p.Close()
	}
	for path, text := range m.flushed.Range {
		if _, err := os.Stat(path.(string)); err != nil {
			continue // the temporary file of a new record, which no longer has this name
		}
		if err := os.WriteFile(path.(string), text.([]byte), 0o600); err != nil {
			m.t.Fatal(err)
		}
	}
	m.boots, m.booted = m.boots+1, time.Now()
	for _, p := range m.processes {
		p.Backend = m.open()
	}
}
