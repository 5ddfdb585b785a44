package clients

import (
	"debug/buildinfo"
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

const (
	repository  = "github.com/pawlock/pawl"
	noticesFile = "THIRD-PARTY-NOTICES"
)

// Only TESTED_DIST has a .deb, an .rpm and packages for Windows.
func TestEveryPackageNamesItsLicences(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "node", "node", "npm", "python3")
	files, err := filepath.Glob(filepath.Join(dist(t), "pawl*"))
	must(t, err)
	var compared []string
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			kind := filepath.Ext(file)
			if kind == ".rpm" { // Debian has no tool to unpack it, but its header lists the files
				if !strings.Contains(contents(t, file), "\x00"+noticesFile+"\x00") {
					t.Errorf("got a package without %s", noticesFile)
				}
				return
			}
			unpacked := unpack(t, file)
			checkMetadata(t, kind, unpacked)
			if isPlain(file) {
				return
			}
			if unpacked[noticesFile] == "" {
				t.Fatalf("got a package without %s", noticesFile)
			}
			notices := contents(t, unpacked[noticesFile])
			for _, module := range linkedModules(t, unpacked) {
				compared = append(compared, kind)
				if !strings.Contains(notices, "\n======== "+module+" ") {
					t.Errorf("got notices without %s, which the program links", module)
				}
			}
		})
	}
	for _, kind := range []string{".gz", ".whl", ".tgz"} {
		if !slices.Contains(compared, kind) {
			t.Errorf("got no %s file with a program: this test does not look where it should", kind)
		}
	}
}

// isPlain reports whether file is one of the two packages without the program.
func isPlain(file string) bool {
	npm, _ := filepath.Match("pawlock-[0-9]*.tgz", filepath.Base(file))
	return npm || strings.HasSuffix(file, "-any.whl")
}

// unpack returns the paths of the files in a package, by their base names.
func unpack(t *testing.T, file string) map[string]string {
	dir := t.TempDir()
	output(t, exec.Command("bash", "-ec", `case $0 in
		*.whl | *.zip) python3 -I -S -m zipfile -e "$0" "$1" ;;
		*.deb) dpkg-deb -x "$0" "$1"; rm -r "$1/usr/share/bash-completion" ;; # it has a second file named pawl
		*) tar -xzf "$0" -C "$1" ;;
		esac`, file, dir))
	paths := make(map[string]string)
	must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			paths[entry.Name()] = path // package/package.json comes after package/esm/package.json
		}
		return err
	}))
	return paths
}

func checkMetadata(t *testing.T, kind string, unpacked map[string]string) {
	switch kind {
	case ".whl":
		wants := []string{"License-Expression: Apache-2.0", "Project-URL: Repository, https://" + repository, "License-File: LICENSE"}
		if unpacked[noticesFile] != "" {
			wants = append(wants, "License-File: "+noticesFile)
		}
		lines := strings.Split(contents(t, unpacked["METADATA"]), "\n")
		for _, want := range wants {
			if !slices.Contains(lines, want) {
				t.Errorf("got METADATA without %q", want)
			}
		}
	case ".tgz":
		var got struct {
			License    string
			Repository struct{ URL string }
		}
		must(t, json.Unmarshal([]byte(contents(t, unpacked["package.json"])), &got))
		if got.License != "Apache-2.0" || got.Repository.URL != "git+https://"+repository+".git" {
			t.Errorf("got %+v in package.json, want Apache-2.0 and %s", got, repository)
		}
	}
}

// linkedModules returns MODULE@VERSION for each third-party module that the linker has recorded in the program.
func linkedModules(t *testing.T, unpacked map[string]string) (modules []string) {
	program, ok := unpacked["pawl"]
	if !ok {
		program = unpacked["pawl.exe"]
	}
	code := contents(t, program)
	if strings.HasPrefix(code, "pawl_test_") { // the word that dist has put in its place
		return nil
	}
	info, err := buildinfo.Read(strings.NewReader(code))
	must(t, err)
	for _, module := range info.Deps {
		if !strings.HasPrefix(module.Path, repository) {
			modules = append(modules, module.Path+"@"+module.Version)
		}
	}
	return modules
}

func contents(t *testing.T, file string) string {
	t.Helper()
	data, err := os.ReadFile(file)
	must(t, err)
	return string(data)
}
