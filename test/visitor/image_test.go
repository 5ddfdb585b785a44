package visitor_test

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestTheDockerfileBuildsWhatIsHere checks the Dockerfile without running it. All
// instructions must exist. All files that it copies must be here, or come from the stage
// before. The go command must accept its build, and the image must have the notices.
func TestTheDockerfileBuildsWhatIsHere(t *testing.T) {
	repo := clone(t)
	stages, made := map[string]bool{}, map[string]bool{"/etc/ssl/certs/ca-certificates.crt": true} // the base image provides this file
	placed := map[string]bool{}
	entry := ""
	for line := range strings.Lines(read(t, repo, "Dockerfile")) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		instruction, rest, _ := strings.Cut(line, " ")
		fields := strings.Fields(rest)
		switch instruction {
		case "FROM":
			if len(fields) == 3 && fields[1] == "AS" {
				stages[fields[2]] = true
			}
		case "COPY":
			if stage, ok := strings.CutPrefix(fields[0], "--from="); ok {
				if !stages[stage] || !made[fields[1]] {
					t.Errorf("Dockerfile: %s: the stage does not make that", line)
				}
				to := fields[2]
				if strings.HasSuffix(to, "/") {
					to = path.Join(to, path.Base(fields[1]))
				}
				placed[to] = true
			} else if _, err := os.Stat(filepath.Join(repo, fields[0])); err != nil {
				t.Errorf("Dockerfile: %s: %v", line, err)
			}
		case "RUN":
			if command, file, ok := strings.Cut(rest, " >"); ok {
				made[file] = run(t, repo, nil, "bash", "-c", command) != ""
				continue
			}
			m := regexp.MustCompile(`go build .*-o (\S+) \S+$`).FindStringSubmatch(rest)
			if m == nil {
				t.Fatalf("Dockerfile: got %q, want a go build -o", line)
			}
			made[m[1]] = true
			// With -n, the go command loads all packages, but builds nothing.
			run(t, repo, nil, "bash", "-c", "("+strings.Replace(rest, "go build", "go build -n", 1)+") 2>/dev/null")
		case "ENTRYPOINT":
			entry = strings.Trim(rest, `["]`)
		case "WORKDIR", "ENV", "USER":
		default:
			t.Errorf("Dockerfile: %s is no instruction that this test knows", instruction)
		}
	}
	if !placed[entry] {
		t.Errorf("Dockerfile: got the entry point %q, want what the build has made", entry)
	}
	if notices := "/usr/share/doc/pawl/THIRD-PARTY-NOTICES"; !placed[notices] {
		t.Errorf("Dockerfile: got an image without %s", notices)
	}
}

// TestTheImagesHaveTheGoOfTheModule checks that the Dockerfile and the CI workflows use the Go version
// in go.mod.
func TestTheImagesHaveTheGoOfTheModule(t *testing.T) {
	want := regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindStringSubmatch(read(t, "../..", "go.mod"))[1]
	for _, name := range []string{"Dockerfile", ".github/workflows/linux.yml", ".github/workflows/ci.yml"} {
		image := regexp.MustCompile(`(?:golang:|go-version: ")(\d+\.\d+)`).FindStringSubmatch(read(t, "../..", name))
		if image == nil || image[1] != want {
			t.Errorf("%s: got the image %q, want one of golang:%s", name, image, want)
		}
	}
}
