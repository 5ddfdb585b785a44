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

func TestAPastedURLParsesLikeItsCanonicalForm(t *testing.T) {
	for _, test := range []struct{ name, pasted, clean string }{
		{"credentials as parameters", "redis://h/1?password=p&username=u", "redis://u:p@h/1"},
		{"dbindex", "redis://h?password=p&dbindex=2", "redis://:p@h/2"},
		{"Redlock password as a parameter", "redlock://a,b,c?password=p", "redlock://:p@a,b,c"},
		{"unix scheme", "unix:///s.sock?db=1&password=p", "redis+unix://:p@/s.sock?db=1"},
		{"socket with virtual_host", "redis+socket:///s.sock?virtual_host=1", "redis+unix:///s.sock?db=1"},
		{"connection string with a special password", "h:6380,password=a/b+%41&@=,ssl=True,abortConnect=False", "rediss://:a%2Fb+%2541&%40=@h:6380"},
		{"connection string with TLS 1.2", "h:6380,password=p,ssl=True,sslProtocols=Tls12|Tls13", "rediss://:p@h:6380"},
		{"connection string with client tuning", "h,responseTimeout=1,channelPrefix=a,configChannel=b,configCheckSeconds=1,tieBreaker=,resolveDns=true,writeBuffer=1,version=6.0,setLib=false", "redis://h"},
		{"connection string with spaces", "h, Ssl=true, defaultDatabase=2,", "rediss://h:6380/2"},
		{"connection string with serviceName", "s1,s2,serviceName=m,user=u,password=p", "redis+sentinel://u:p@s1,s2/m"},
		{"list of sentinel URLs with a password", "sentinel://:p@s1:1/2;sentinel://:p@s2:2/2?master_name=m", "redis+sentinel://:p@s1:1,s2:2/m/2"},
		{"list of sentinel URLs", "sentinel://s1;sentinel://s2?master_name=m", "redis+sentinel://s1,s2/m"},
		{"sentinel scheme", "sentinel://s1,s2/m/1", "redis+sentinel://s1,s2/m/1"},
		{"insecure as a fragment", "rediss://:p@h/0#insecure", "rediss://:p@h?insecure=true"},
		{"ssl_cert_reqs none", "rediss://h?ssl_check_hostname=False&ssl_cert_reqs=none", "rediss://h?insecure=true"},
		{"ssl_cert_reqs required", "rediss://h/0?ssl_cert_reqs=CERT_REQUIRED&family=0", "rediss://h"},
		{"verifyPeer and clientName", "rediss://h?verifyPeer=NONE&clientName=a", "rediss://h?insecure=true&client_name=a"},
		{"redis-cli command", "redis-cli --tls -u redis://default:p@h:1", "rediss://default:p@h:1"},
		{"default values", "redis://h?retention=auto&allow_eviction=0", "redis://h"},
		{"other spellings of values", "redis://h?retention=Day&allow_eviction=1", "redis://h?retention=day&allow_eviction=true"},
		{"valkey-cluster scheme", "valkey-cluster://a,b", "redis+cluster://a,b"},
	} {
		t.Run(test.name, func(t *testing.T) {
			got, err := parse(test.pasted)
			want, err2 := parse(test.clean)
			if err != nil || err2 != nil || got.String() != want.String() ||
				got.Servers()[0].User != want.Servers()[0].User || got.Servers()[0].Password != want.Servers()[0].Password {
				t.Errorf("got %v, %v, want %v, %v, with its user and password", got, err, want, err2)
			}
		})
	}
}

func TestAnAmbiguousURLIsRejectedWithAdvice(t *testing.T) {
	for _, test := range []struct{ name, text, want string }{
		{"several hosts", "redis://a,b", "redis+cluster://"},
		{"second host as a parameter", "redis://a?addr=b:1", "redis+cluster://"},
		{"connection string with several hosts", "a:1,b:2,password=SECRET", "redis+cluster://"},
		{"sentinels without a master name", "sentinel://:SECRET@s1/0;sentinel://:SECRET@s2/0", "/NAME"},
		{"two passwords", "redis://:a@h?password=SECRET", "contradicts"},
		{"TLS 1.3 only", "h,ssl=true,sslProtocols=Tls13", "sslprotocols"},
		{"sslHost", "h,ssl=true,sslHost=other", "sslhost"},
		{"only the host name is unchecked", "rediss://h?ssl_check_hostname=false", "insecure=true"},
		{"unknown retention", "redis://h?retention=1h", "day, short"},
		{"allow_eviction is no boolean", "redis://h?allow_eviction=maybe", "true"},
		{"eviction on Redlock", "redlock://a,b,c?allow_eviction=true", "noeviction"},
		{"short retention on Redlock", "redlock://a,b,c?retention=short", "for a day"},
		{"socket path without its scheme", "redis:///run/redis.sock", "redis+unix://"},
	} {
		t.Run(test.name, func(t *testing.T) {
			if _, err := parse(test.text); err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "SECRET") {
				t.Errorf("got %v, want %s, and no password", err, test.want)
			}
		})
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
