package pgnotify

import "testing"

func TestAPlusBetweenOptionsIsABlank(t *testing.T) {
	for options, want := range map[string]string{
		"-c+search_path=a":                           "-c search_path=a",
		"-csearch_path=a+-cstatement_timeout=5":      "-csearch_path=a -cstatement_timeout=5",
		"--application_name=web+-c+search_path=a":    "--application_name=web -c search_path=a",
		"--application_name=web+--search_path=a":     "--application_name=web --search_path=a",
		"-c TimeZone=Etc/GMT+2 -c search_path=a\\,b": "-c TimeZone=Etc/GMT+2 -c search_path=a\\,b",
	} {
		if got := withBlanks(options); got != want {
			t.Errorf("%s: got %q, want %q", options, got, want)
		}
	}
}
