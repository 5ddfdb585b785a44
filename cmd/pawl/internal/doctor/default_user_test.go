package doctor_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// redis-cli reads redis://WORD@host as a password. pawl connects as the default user.
func TestAdviceOmitsAPasswordThatLacksItsColon(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	for _, command := range []string{"select", "evalsha"} {
		run(t, s, "ACL SETUSER default +@all -"+command)
		r := examine(t, "redis://hunter2@"+s.Addr+"/3")
		if got, want := expect(t, r, "REDIS-ACL", doctor.Fail), "ACL SETUSER default +"+command; got != want {
			t.Errorf("got the advice %q, want %q", got, want)
		}
		if text := fmt.Sprintf("%+v", r); strings.Contains(text, "hunter2") {
			t.Errorf("got the password in %s", text)
		}
	}
}
