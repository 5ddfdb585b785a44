package redisurl_test

import (
	"fmt"
	"strings"
	"testing"
	"unicode"

	"github.com/pawlock/pawl/redis/internal/redisurl"
	"github.com/pawlock/pawl/storeurl"
)

func parse(text string) (*storeurl.URL, error) {
	return storeurl.Parse(text, redisurl.Library{Check: func(*storeurl.URL) error { return nil }}.Opener())
}

func TestAPastedFormMeansTheSameAsACleanOne(t *testing.T) {
	for pasted, clean := range map[string]string{
		"redis://h/1?password=p&username=u":                       "redis://u:p@h/1",
		"redis://h?password=p&dbindex=2":                          "redis://:p@h/2",
		"redlock://a,b,c?password=p":                              "redlock://:p@a,b,c",
		"unix:///s.sock?db=1&password=p":                          "redis+unix://:p@/s.sock?db=1",
		"redis+socket:///s.sock?virtual_host=1":                   "redis+unix:///s.sock?db=1",
		"h:6380,password=a/b+%41&@=,ssl=True,abortConnect=False":  "rediss://:a%2Fb+%2541&%40=@h:6380",
		"h, Ssl=true, defaultDatabase=2,":                         "rediss://h:6380/2",
		"s1,s2,serviceName=m,user=u,password=p":                   "redis+sentinel://u:p@s1,s2/m",
		"sentinel://:p@s1:1/2;sentinel://:p@s2:2/2?master_name=m": "redis+sentinel://:p@s1:1,s2:2/m/2",
		"sentinel://s1;sentinel://s2?master_name=m":               "redis+sentinel://s1,s2/m",
		"sentinel://s1,s2/m/1":                                    "redis+sentinel://s1,s2/m/1",
		"rediss://:p@h/0#insecure":                                "rediss://:p@h?insecure=true",
		"rediss://h?ssl_check_hostname=False&ssl_cert_reqs=none":  "rediss://h?insecure=true",
		"rediss://h/0?ssl_cert_reqs=CERT_REQUIRED&family=0":       "rediss://h",
		"rediss://h?verifyPeer=NONE&clientName=a":                 "rediss://h?insecure=true&client_name=a",
		"redis-cli --tls -u redis://default:p@h:1":                "rediss://default:p@h:1",
		"redis://h?retention=auto&allow_eviction=0":               "redis://h",
		"redis://h?retention=Day&allow_eviction=1":                "redis://h?retention=day&allow_eviction=true",
		"valkey-cluster://a,b":                                    "redis+cluster://a,b",
	} {
		got, err := parse(pasted)
		want, err2 := parse(clean)
		if err != nil || err2 != nil || got.String() != want.String() ||
			got.Servers()[0].User != want.Servers()[0].User || got.Servers()[0].Password != want.Servers()[0].Password {
			t.Errorf("%q: got %v, %v, want %v, %v, with its user and password", pasted, got, err, want, err2)
		}
	}
}

func TestAnAmbiguousFormSaysWhatToType(t *testing.T) {
	for text, want := range map[string]string{
		"redis://a,b":             "redis+cluster://",
		"redis://a?addr=b:1":      "redis+cluster://",
		"a:1,b:2,password=SECRET": "redis+cluster://",
		"sentinel://:SECRET@s1/0;sentinel://:SECRET@s2/0": "/NAME",
		"redis://:a@h?password=SECRET":                    "contradicts",
		"h,ssl=true,sslHost=other":                        "sslhost",
		"rediss://h?ssl_check_hostname=false":             "insecure=true",
		"redis://h?retention=1h":                          "day, short",
		"redis://h?allow_eviction=maybe":                  "true",
		"redlock://a,b,c?allow_eviction=true":             "noeviction",
		"redlock://a,b,c?retention=short":                 "for a day",
		"redis:///run/redis.sock":                         "redis+unix://",
	} {
		if _, err := parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%q: got %v, want %s, and no password", text, err, want)
		}
	}
}

func FuzzNoFormShowsItsPassword(f *testing.F) {
	for _, s := range []string{"", "@", ",", "&", "/", "?", "#", ";", "=", ":1/", ",a=", "://"} {
		f.Add(s, "")
		f.Add(s, s)
		f.Add(s, "=")
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		if strings.ContainsFunc(before, unicode.IsLetter) && strings.Contains(before, "=") && len(before) > 3 {
			t.Skip("it may end the password, and name a parameter that is no secret")
		}
		for _, form := range []string{"redis://h?password=PW", "redis://h/0?password=PW", "h:1,password=PW,ssl=true", "sentinel://:PW@s1/0;sentinel://:PW@s2/0?master_name=m"} {
			text := strings.ReplaceAll(form, "PW", "x"+before+"marker"+after)
			if u, err := parse(text); strings.Contains(fmt.Sprint(u, err), "marker") {
				t.Errorf("%q: got %v, %v", text, u, err)
			}
		}
	})
}
