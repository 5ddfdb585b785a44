package awsconfig_test

import (
	"fmt"
	"os"
	"sync/atomic"
	"testing"
)

func TestSettingsMayComeFromPipes(t *testing.T) {
	pipe := func(text string) string {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.Close() })
		defer w.Close()
		fmt.Fprint(w, text)
		return fmt.Sprintf("/dev/fd/%d", r.Fd())
	}
	settings(t, "",
		"AWS_CONFIG_FILE="+pipe("[profile p]\naws_access_key_id = key\naws_secret_access_key = MARKER\n"),
		"AWS_SHARED_CREDENTIALS_FILE="+pipe("[p]\naws_access_key_id = key\naws_secret_access_key = MARKER\naws_session_token = piped\n"))
	user := new(atomic.Value)
	user.Store("key piped")
	acquire(t, open(t, onlyFor(t, user)+"&profile=p"), "k")
}
