package redis

import (
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestRedis6IsExaminedWithoutAWrite(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{Version: "6.2"})
	u, err := storeurl.Parse("redis://u:p@"+s.Addr, Store().Opener)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ change, id, do string }{
		{"PING", "", ""},
		{"ACL SETUSER u -pexpire -hset -evalsha", redisACL, "ACL SETUSER u +pexpire +hset +evalsha"},
		{"ACL SETUSER u resetkeys ~lock:*", redisACL, "ACL SETUSER u ~pawl.*"},
		{"CONFIG SET lua-replicate-commands no", redisWrites, "CONFIG SET lua-replicate-commands yes"},
	} {
		s.Do("ACL", "SETUSER", "u", "reset", "on", ">p", "~*", "&*", "+@all")
		var words []any
		for w := range strings.FieldsSeq(test.change) {
			words = append(words, w)
		}
		s.Do(words...)
		rdb, err := dial(u)
		if err != nil {
			t.Fatal(err)
		}
		defer rdb.Close()
		e := &exam{Exam: &doctor.Exam{URL: u, Report: new(doctor.Report)}}
		e.inspect(t.Context(), []*server{{rdb: rdb.(*goredis.Client)}})
		got := ""
		for _, f := range e.Report.Findings {
			if f.Status == doctor.Fail {
				got += f.ID + f.Do
			}
		}
		if got != test.id+test.do {
			t.Errorf("after %s: got the failures %q, want %s %s", test.change, got, test.id, test.do)
		}
	}
	if got := s.Do("INFO", "persistence").(string); !strings.Contains(got, "rdb_changes_since_last_save:0\r") {
		t.Errorf("got %s, want no changes", got)
	}
}
