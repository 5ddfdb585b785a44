//go:build windows

package windows

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"
)

// childFlag makes the test binary act as the command that pawl runs.
const childFlag = "--child"

// Process creation flags that package syscall lacks.
const (
	flagDetached  = 0x00000008
	flagBreakaway = 0x01000000
	flagNoWindow  = 0x08000000
)

// statusControlCExit is the exit code of a program that does not handle Ctrl-C.
const statusControlCExit = 0xC000013A

// childArgs returns the command that calls runChild.
func childArgs(role string, args ...string) []string {
	self, err := os.Executable()
	panicIf(err)
	return append([]string{self, childFlag, role}, args...)
}

// runChild plays a role, and returns the exit code. It talks to the test through files in the
// working directory.
func runChild(role string, args []string) int {
	switch role {
	case "exit":
		code, err := strconv.ParseUint(args[0], 10, 32)
		panicIf(err)
		return int(code)
	case "args":
		panicIf(json.NewEncoder(os.Stdout).Encode(args))
	case "name":
		fmt.Print(os.Args[0])
	case "window":
		window, _, _ := syscall.NewLazyDLL("kernel32.dll").NewProc("GetConsoleWindow").Call()
		fmt.Fprintln(os.Stderr, "has a window:", window != 0)
		return 1
	case "env":
		fmt.Print(os.Getenv(args[0]))
	case "copy":
		_, err := io.Copy(io.MultiWriter(os.Stdout, os.Stderr), os.Stdin)
		panicIf(err)
	case "stay":
		announce(args[0])
		awaitFile(args[0] + ".exit")
		panicIf(os.WriteFile(args[0]+".done", nil, 0o600))
	case "spawn":
		panicIf(spawnChild(0, args[0], args[1:]...))
	case "parent":
		runChild("spawn", args)
		runChild("stay", []string{"command"})
	case "tree":
		runChild("spawn", []string{"spawn", "stay", "orphan"})
		const daemon = flagDetached | syscall.CREATE_NEW_PROCESS_GROUP
		if spawnChild(daemon|flagBreakaway, "stay", "daemon") != nil {
			panicIf(spawnChild(daemon, "stay", "daemon"))
		}
		runChild("parent", []string{"stay", "child"})
	case "wrapper":
		runChild("spawn", args)
		awaitCtrlC("command")
		return statusControlCExit
	case "cleanup":
		awaitCtrlC("worker")
		runChild("stay", []string{"cleanup"})
		return 7
	case "console":
		return hostConsole(args)
	default:
		panic("unknown role " + role)
	}
	return 0
}

// hostConsole runs a command, and presses Ctrl-C when the file ctrl-c appears. The event goes to all
// processes of a console, so the test's own process can't send it.
func hostConsole(args []string) int {
	call := func(name string) {
		if ok, _, err := syscall.NewLazyDLL("kernel32.dll").NewProc(name).Call(0, 0); ok == 0 {
			panic(fmt.Sprint(name, ": ", err))
		}
	}
	call("SetConsoleCtrlHandler") // a CI runner may have turned Ctrl-C off for its descendants
	signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	cmd := exec.Command(args[0], args[1:]...)
	keyboard, err := os.OpenFile("CONIN$", os.O_RDWR, 0)
	panicIf(err)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = keyboard, os.Stdout, os.Stderr
	panicIf(cmd.Start())
	awaitFile("ctrl-c")
	call("GenerateConsoleCtrlEvent")
	_ = cmd.Wait()
	return cmd.ProcessState.ExitCode()
}

func spawnChild(flags uint32, role string, args ...string) error {
	args = childArgs(role, args...)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: flags}
	return cmd.Start()
}

func awaitCtrlC(name string) {
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	announce(name)
	<-interrupts
}

func announce(name string) {
	panicIf(os.WriteFile(name+".pid", fmt.Appendln(nil, os.Getpid()), 0o600))
}

// awaitFile gives up much later than the tests, so that a failed test leaves no process forever.
func awaitFile(name string) {
	for began := time.Now(); time.Since(began) < 10*time.Minute; time.Sleep(50 * time.Millisecond) {
		if _, err := os.Stat(name); err == nil {
			return
		}
	}
	panic("no file " + name)
}

func panicIf(err error) {
	if err != nil {
		panic(err)
	}
}
