// Package s3 has the CLI's support for S3: how to open it, and the checks of pawl doctor.
package s3

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/s3api"
	"github.com/pawlock/pawl/s3/awsconfig"
	"github.com/pawlock/pawl/storeurl"
)

// Store returns the S3 entry for the CLI's list of stores.
func Store() doctor.Store {
	return doctor.Store{Opener: awsconfig.Opener(), Checks: checks(), Run: examine, Where: where}
}

func connect(u *storeurl.URL) (*s3api.Bucket, error) {
	return opening.Client[*s3api.Bucket](awsconfig.Opener(), u)
}

// where returns the bucket's endpoint for -v, because it depends on environment variables and
// profiles, which can differ between machines.
func where(u *storeurl.URL) string {
	b, err := connect(u)
	if err != nil {
		return err.Error()
	}
	return "the bucket at " + b.URL
}
