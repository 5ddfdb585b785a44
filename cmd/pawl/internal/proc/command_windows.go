package proc

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode/utf16"

	"golang.org/x/sys/windows"
)

// Resolve returns the path of the command name, or a [*StartError]. Like PowerShell, it looks for
// a bare name only in PATH, so that a file in the working directory can't replace a program.
func Resolve(name string) (string, error) {
	if strings.ContainsAny(name, `:\/`) {
		path, err := exec.LookPath(name)
		if err != nil {
			return "", NotStarted(name, err)
		}
		return path, nil
	}
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		if dir == "" {
			continue
		}
		if path, err := exec.LookPath(strings.TrimRight(dir, `\/`) + `\` + name); err == nil {
			return path, nil
		}
	}
	if _, err := exec.LookPath(`.\` + name); err == nil {
		return "", &StartError{name, NotFound, `command not found in PATH: to run the file in the working directory, put .\ before its name`}
	}
	if slices.Contains(strings.Fields(builtins), strings.ToLower(name)) {
		return "", &StartError{name, NotFound, `it is built into cmd.exe: use -c "` + name + ` ..." with pawl run or pawl once, or put cmd /c before it`}
	}
	return "", NotStarted(name, exec.ErrNotFound)
}

// builtins are the commands of cmd.exe that have no file.
const builtins = `assoc break call cd chdir cls color copy date del dir echo endlocal erase exit for ftype goto if md mkdir
mklink move path pause popd prompt pushd rd rem ren rename rmdir set setlocal shift start time title type ver verify vol`

// CheckArgs returns a [*StartError] if [Start] could not pass args to the file at path as text.
func CheckArgs(path string, args []string) error {
	_, _, err := commandLine(path, args)
	return err
}

// StoreApp reports whether path is a Microsoft Store app, or its alias. Windows can start the
// children of such an app outside the job object, where a [Tree] neither sees nor kills them.
func StoreApp(path string) bool {
	return strings.Contains(strings.ToLower(filepath.Clean(path)), `\windowsapps\`)
}

// Shell returns the arguments that run script with the system's cmd.exe. They override the
// registry: no AutoRun commands, command extensions on, and no expansion of !variables!.
func Shell(script string) []string {
	dir, err := windows.GetSystemDirectory()
	if err != nil {
		dir = `C:\Windows\System32`
	}
	return []string{filepath.Join(dir, "cmd.exe"), "/d", "/e:on", "/v:off", "/s", "/c", script}
}

// PrepareShell makes cmd, whose arguments are from [Shell], pass its script unchanged. Like
// [Resolve], cmd.exe then does not search the working directory for programs.
func PrepareShell(cmd *exec.Cmd) {
	cmd.Env = append(cmd.Environ(), "NoDefaultCurrentDirectoryInExePath=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: shellLine(cmd.Args)}
	// Without a console to share, as in Node's private server, cmd.exe would open a window.
	if _, err := windows.GetConsoleCP(); err != nil {
		cmd.SysProcAttr.CreationFlags = windows.CREATE_NO_WINDOW
	}
}

// maxShellLine is the longest command line that cmd.exe accepts, in UTF-16 units.
const maxShellLine = 8191

// commandLine returns the program and the command line that run path with args.
func commandLine(path string, args []string) (program, line string, err error) {
	// Abs also drops trailing dots and spaces, as Windows does. They would hide the extension.
	if path, err = filepath.Abs(path); err != nil {
		return "", "", NotStarted(args[0], err)
	}
	script := args[len(args)-1]
	switch ext := strings.ToLower(filepath.Ext(path)); {
	case slices.Equal(args, Shell(script)):
	case ext == ".exe", ext == ".com":
		// Some programs read a slash in their own name as an option: System32/cmd.exe runs "md .exe".
		name := filepath.FromSlash(args[0])
		return path, windows.ComposeCommandLine(append([]string{name}, args[1:]...)), nil
	case ext == ".bat", ext == ".cmd":
		if script, err = batchScript(path, args[1:]); err != nil {
			return "", "", NotStarted(args[0], err)
		}
	default:
		return "", "", &StartError{args[0], NotExecutable, "Windows starts only .exe, .com, .bat and .cmd files: name the interpreter first, as in powershell -File"}
	}
	shell := Shell(script)
	if line = shellLine(shell); len(utf16.Encode([]rune(line))) > maxShellLine {
		return "", "", &StartError{args[0], NotExecutable, fmt.Sprintf("cmd.exe accepts at most %d characters: pass long text in a file", maxShellLine)}
	}
	return shell[0], line, nil
}

// shellLine joins the result of [Shell]. With /s, cmd.exe removes the outer quotes of the script
// and leaves the rest alone. It would misread the \" of the usual quoting.
func shellLine(shell []string) string {
	last := len(shell) - 1
	return windows.ComposeCommandLine(shell[:last]) + ` "` + shell[last] + `"`
}

// batchScript returns the script that calls a batch file. cmd.exe reads the arguments as code, so
// an unquoted R&D would run D. Simple arguments stay unquoted, because %1 includes the quotes.
func batchScript(path string, args []string) (string, error) {
	const simple = `abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./\:+@`
	if strings.ContainsFunc(path, unsafeInQuotes) {
		return "", errors.New("cmd.exe would expand the % in the path of this batch file: rename or move it")
	}
	words := []string{`"` + path + `"`}
	for i, arg := range args {
		if strings.ContainsFunc(arg, unsafeInQuotes) {
			return "", fmt.Errorf(`argument %d contains a ", a %% or a control character, which cmd.exe would read as code for a batch file: pass that text in an environment variable`, i+1)
		}
		if arg == "" || strings.Trim(arg, simple) != "" {
			// A program that receives %* would read \" as a literal quote, so double those backslashes.
			trailing := arg[len(strings.TrimRight(arg, `\`)):]
			arg = `"` + arg + trailing + `"`
		}
		words = append(words, arg)
	}
	return strings.Join(words, " "), nil
}

func unsafeInQuotes(r rune) bool {
	control := r < ' ' && r != '\t'
	return control || r == '"' || r == '%'
}
