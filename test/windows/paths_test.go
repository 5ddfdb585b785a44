//go:build windows

package windows

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "modernc.org/sqlite"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/storeurl"
)

func TestSpellingsOfAPathAreOneStore(t *testing.T) {
	t.Parallel()
	for _, scheme := range []string{"file://", "sqlite://"} {
		a := newAccount(t)
		a.unset("PAWL_URL")
		native := a.path("Locks 日本")
		slashed := filepath.ToSlash(native)
		a.pawl("acquire --ttl 1h --handle-file handle job --url", scheme+native).exits(0)
		if !a.has("Locks 日本") {
			t.Errorf("%s has not created %s", scheme, native)
		}
		for _, path := range []string{
			"/" + slashed, "/" + strings.ToUpper(native), strings.ToLower(slashed), native + `\other\..\`,
			"localhost" + (&url.URL{Path: "/" + slashed}).EscapedPath(),
		} {
			a.pawl("acquire -n job --url", scheme+path).exits(75)
		}
		a.pawl("ls --url", scheme+slashed).exits(0, "job")
		a.pawl("doctor --url", scheme+native).exits(0)
		a.pawl("release job --handle-file handle").exits(0) // the handle has the URL as pawl prints it
	}
}

func TestCLIRejectsAmbiguousPaths(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	for _, store := range []string{"file:///locks", "sqlite:///locks.db", "file://C:locks", `file://\\localhost\share\locks`, `file://%TEMP%\locks`} {
		a.pawl("ls --url", store).exits(78, "Windows", ":///C:/locks")
	}
	a.pawl("ls --url", "file://"+a.path("${NAME}")).exits(78, "variable")
}

func TestLibrarySharesAStoreWithTheCLI(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	for _, scheme := range []string{"file", "sqlite"} {
		a.acquireInLibrary(scheme + ":///" + filepath.ToSlash(a.path(scheme)))
		a.pawl("acquire -n job --url", scheme+"://"+a.path(scheme)).exits(75)
	}
}

func TestLibraryRejectsAPathWithoutADrive(t *testing.T) {
	for _, store := range []string{"file:///locks", "sqlite:///locks.db"} {
		if _, err := storeurl.Parse(store, file.Opener(), sqlstore.SQLiteOpener()); err == nil || !strings.Contains(err.Error(), ":///C:/locks") {
			t.Errorf("%s: got %v, want the advice to add a drive", store, err)
		}
	}
}

func (a *account) acquireInLibrary(store string) {
	a.t.Helper()
	u, err := storeurl.Parse(store, file.Opener(), sqlstore.SQLiteOpener())
	a.check(err)
	backend, err := u.Open()
	a.check(err)
	defer backend.Close()
	_, err = backend.Acquire(a.t.Context(), driver.Claim{Key: "job", ID: "library", Weight: 1, Capacity: 1, TTL: time.Hour})
	a.check(err)
}

func TestDefaultStoreIsInTheProfile(t *testing.T) {
	t.Parallel()
	a := newAccount(t)
	a.unset("PAWL_URL")
	a.unset("XDG_STATE_HOME")
	a.pawl("acquire --ttl 1h job").exits(0)
	a.pawl("acquire -n job --url", "file://"+a.path(`.local\state\pawl`)).exits(75)
}

func TestConfigurationComesOnlyFromAppData(t *testing.T) {
	a := newAccount(t)
	t.Chdir(a.dir) // so that /etc is on the same drive for pawl and for this test
	for _, dir := range []string{"/etc", "/etc/pawl"} {
		if os.Mkdir(dir, 0o700) == nil {
			defer os.Remove(dir)
		}
	}
	const planted = "[profile.planted]\nttl = '41s'\n"
	system, err := os.OpenFile("/etc/pawl/config.toml", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	a.check(err)
	defer os.Remove(system.Name())
	defer system.Close()
	_, err = system.WriteString(planted)
	a.check(err)

	a.pawl("config show --profile planted").exits(78, "[profile.planted]")
	a.pawl("config show --profile planted --config", system.Name()).exits(0, "41s")
	a.write(`AppData\pawl\config.toml`, planted)
	a.pawl("config show --profile planted").exits(0, "41s")
}
