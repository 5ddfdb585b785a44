//go:build windows

package windows

import (
	"strings"
	"testing"
)

func TestAdviceForBackslashesInTOML(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.unset("PAWL_URL")
	for _, text := range []string{
		`url = "file://C:\locks\secret"`, `url = "file://C:\temp\newsecret"`, `url = "file://C:\temp\"`,
		"url = 'redis://127.0.0.1'\n" + `password_file = "C:\temp\redis.txt"`, // fails before pawl connects
	} {
		a.write("c.toml", text+"\r\n")
		got := a.pawl("ls --config c.toml").exits(78, "single quotes")
		if strings.ContainsAny(got, "\t\r") || strings.Contains(got, "secret") {
			t.Errorf("got %q, want no control character and no URL", got)
		}
	}
	a.write("c.toml", `password_file = "C:\temp"`) // unused by the default store
	a.pawl("ls --config c.toml").exits(0)
	a.write("c.toml", `password_file = "C:\\temp"`)
	if got := a.pawl("ls --config c.toml").exits(0); strings.Contains(got, "quotes") {
		t.Errorf("got %q, want no advice", got)
	}
}

func TestAdviceForAPathAsURL(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	for _, path := range []string{`C:\locks`, "c:/locks", `.\locks`, `my\locks`, "/locks", `file:C:\locks`} {
		a.pawl("ls --url", path).exits(78, "for a path write file:///")
	}
}

func TestAdviceForBuiltInCommands(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.env = append(a.env, "PATH="+a.dir) // Git has an echo.exe
	a.pawl("run job -- Echo hi").exits(127, `-c "Echo ..."`)
	a.pawl("run job -- ech hi").exits(127, "command not found")
}

func TestAdviceForUnixSettings(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.pawl("doctor --explain FILE-RIGHTS").exits(0, "icacls")
	a.env = append(a.env, "PAWL_KILL_SIGNAL=TERM")
	a.pawl("run job -c echo").exits(64, "PAWL_KILL_SIGNAL")
}

func TestSystemErrorsEndInOnePeriod(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	for _, line := range []string{"ls --config", "acquire job --handle-file"} {
		got := a.pawl(line, `..\missing\file`).exits(78, `..\missing`, ". exit 78")
		if strings.Contains(got, ".. ") || strings.Contains(got, ".;") {
			t.Errorf("got %q, want no doubled punctuation", got)
		}
	}
}
