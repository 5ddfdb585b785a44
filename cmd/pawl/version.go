package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/console"
)

// versionResult is what version --json prints.
type versionResult struct {
	Version string    `json:"version"`
	Build   string    `json:"build,omitempty"`
	Commit  string    `json:"commit"`
	Go      string    `json:"go"`
	OS      string    `json:"os"`
	Arch    string    `json:"arch"`
	Codes   []codeRow `json:"exit_codes"`
}

func (p *program) versionCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  pawl version --json",
		Args:    usageArgs(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			v := versionResult{Version: version, Build: build(), Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH, Codes: codeTable()}
			if info, ok := debug.ReadBuildInfo(); ok {
				for _, s := range info.Settings {
					if s.Key == "vcs.revision" {
						v.Commit = s.Value
					}
				}
			}
			if asJSON {
				return printJSON(p.printer, v)
			}
			return printVersion(p.printer)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, with the table of exit codes")
	return cmd
}

func printVersion(p *console.Printer) error {
	details := runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH
	if b := build(); b != "" {
		details += ", build " + b
	}
	_, err := fmt.Fprintf(p.Out, "pawl %s (%s)\n", version, details)
	return stdoutFailure(err)
}

// version is pawl's version. It must match CHANGELOG.md and the packages in clients.
const version = "0.25.0"

// release is the tag or commit of a release build. The linker sets it.
var release string

// build returns an identifier that distinguishes this binary from other builds of the same version, or
// "".
func build() string {
	if info, ok := debug.ReadBuildInfo(); ok && release == "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return release
}
