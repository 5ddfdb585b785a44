//go:build windows

package windows

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// quotable returns arguments that even a batch file can pass on.
func quotable() []string {
	return []string{"plain", "", "two words", "R&D", "a|b", "<in", ">out", "a^b", "(x)", "!PATH!", "a;b,c", "--k=v", "*", "Zoë日本", `C:\dir\`, `C:\my dir\`, "last"}
}

// installBatch puts a batch file in PATH that passes its arguments to a program, as npm.cmd does.
func (a *account) installBatch(name string) {
	a.write(`bin\`+name, `@"%CHILD%" `+childFlag+" args %*\r\n")
	a.env = append(a.env, "CHILD="+childArgs("")[0], "PATH="+a.path("bin")+";"+os.Getenv("PATH"))
}

func (i *invocation) printsArgs(want ...string) {
	i.account.t.Helper()
	var got []string
	output := i.exits(0)
	if err := json.Unmarshal([]byte(output), &got); err != nil || !slices.Equal(got, want) {
		i.account.t.Errorf("got %s, want %q", output, want)
	}
}

func TestProgramGetsAnyArgument(t *testing.T) {
	t.Parallel()
	args := append(quotable(), `say "hi"`, `\"`, "%PATH%", "two\nlines")
	newAccount(t).pawl("run job", childArgs("args", args...)...).printsArgs(args...)
}

func TestProgramGetsItsNameWithBackslashes(t *testing.T) {
	t.Parallel()
	self := childArgs("")[0]
	newAccount(t).pawl("run job", filepath.ToSlash(self), childFlag, "name").exits(0, self)
}

func TestBatchArgumentsStayText(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.installBatch("tool.cmd")
	a.installBatch("old.BAT")
	a.write(`bin\tool`, "#!/bin/sh\n") // npm has such a file too
	for _, name := range []string{"tool", "./bin/old.BAT", `bin\tool.cmd.`} {
		a.pawl("run job "+name, quotable()...).printsArgs(quotable()...)
	}
}

func TestBatchFileGetsSimpleArgumentsUnquoted(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.write("code.cmd", "@echo [%1]\r\n@exit /b 300\r\n")
	a.pawl(`run job .\code --dry-run`).exits(300, "[--dry-run]")
}

// The lock is held, so a pawl that tried to acquire it first would exit 75.
func TestUnsafeCommandIsRejectedBeforeTheLock(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.installBatch("tool.cmd")
	a.installBatch("%OS%.cmd")
	a.write("script.ps1", "")
	a.pawl("acquire --ttl 1h job").exits(0)
	for _, arg := range []string{`a"b`, "%PATH%", "a\nb", "a\rb", strings.Repeat("x", 8192)} {
		a.pawl("run -n job tool", arg).exits(126, "cmd.exe")
	}
	a.pawl("run -n job %OS%").exits(126, "cmd.exe")
	a.pawl("once --every 1h job tool 100%").exits(126, "cmd.exe")
	a.pawl(`run -n job .\script.ps1`).exits(126, "powershell -File")
	a.pawl("run -n job no-such-command").exits(127)
	a.pawl(fenceCheck, "tool", "100%").exits(126, "cmd.exe")
	if a.has("tokens") {
		t.Error("fence check has recorded the token of a rejected command")
	}
}

func TestWorkingDirectoryIsNotSearched(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.write("tool.cmd", "@exit /b 9\r\n")
	a.pawl("run job tool").exits(127, `put .\ before`)
	a.installBatch("tool.cmd")
	a.pawl("run job tool x").printsArgs("x")
}

func TestShellScriptReachesCmdUnchanged(t *testing.T) {
	t.Parallel()
	script := `"` + childArgs("")[0] + `" ` + childFlag + ` args "a & b" %PAWL_LOCK% && exit 5`
	newAccount(t).pawl("run job -c", script).exits(5, `["a \u0026 b","job"]`)
}
