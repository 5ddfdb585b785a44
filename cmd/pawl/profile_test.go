package main

import (
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/config"
)

// profileConflict returns pawl's error if the per-user file has the url mine, and the system-wide
// profile prod has the url theirs. flag is the value of --profile.
func profileConflict(t *testing.T, flag, mine, theirs string) string {
	t.Helper()
	if storeName([]string{mine}) == "" || storeName([]string{theirs}) == "" {
		t.Fatalf("got %s and %s, want two valid URLs", mine, theirs)
	}
	c := choiceOf(mine)
	c.settings = &settings{
		profile:         flag,
		values:          map[config.Setting]value{"url": {[]string{mine}, "user.toml"}},
		selectedProfile: config.Profile{Name: "prod", URL: []string{theirs}},
	}
	if _, err := c.target(); err != nil {
		return err.Error()
	}
	return ""
}

func TestAUserFileThatOverridesAProfileIsRefused(t *testing.T) {
	for flag, selector := range map[string]string{"prod": "--profile prod", "": "PAWL_PROFILE=prod"} {
		want := "url in user.toml names redis://a:6379/0, but " + selector + " names redis://b:6379/0; " +
			"to use the profile's store, add its url to that file, under [profile.prod], and to use the other one, pass it with --url. exit 78"
		if got := profileConflict(t, flag, "redis://:secret@a", "redis://:secret@b"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAProfileWithTheSameLocksIsAccepted(t *testing.T) {
	for _, test := range []struct {
		mine, theirs string
		refused      bool
	}{
		{"redis://h?dial_timeout=2s&pool_size=4&client_name=me", "redis://h", false},
		{"redis://me:secret@h:6379/0?prefix=lock:", "redis://h", false},
		{"rediss://h?ca=mine.pem", "rediss://h?ca=theirs.pem", false},
		{"redlock://a,b,c?read_timeout=1s", "redlock://c,b,a", false},
		{"etcd://a,b/app/", "etcd://b,a/app/", false},
		{"postgres://h/db?connect_timeout=5&sslmode=require", "host=h dbname=db", false},
		{"mysql://h/db?timeout=5s", "mysql://h/db", false},
		{"zk://h/app?session=20s", "zk://h/app", false},
		{"file:///locks/", "file:///locks", false},
		{"redis://h/1", "redis://h", true},
		{"redis://h?prefix=a/", "redis://h", true},
		{"redis://h", "redis://h?quarantine=60s", true},
		{"etcd://a/app/", "etcd://a/other/", true},
		{"postgres://h/db?search_path=a", "postgres://h/db", true},
		{"s3://bucket?endpoint=http://h", "s3://bucket", true},
		{"kubernetes://jobs?context=staging", "kubernetes://jobs", true},
	} {
		if got := profileConflict(t, "prod", test.mine, test.theirs); (got != "") != test.refused {
			t.Errorf("%s over %s: got %q, want an error: %v", test.mine, test.theirs, got, test.refused)
		}
	}
}
