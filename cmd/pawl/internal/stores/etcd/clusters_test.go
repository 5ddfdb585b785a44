package etcd

import "testing"

func TestWhichHostsAreStrangers(t *testing.T) {
	for name, c := range map[string]struct {
		first, later []member
		want         bool
	}{
		"a member lags, and one is silent": {[]member{{1, 1, 9}, {1, 2, 5}, {}}, []member{{1, 1, 9}, {1, 2, 5}, {}}, false},
		"two names of a busy member":       {[]member{{1, 1, 6}, {1, 1, 5}}, []member{{1, 1, 7}, {1, 1, 6}}, false},
		"two servers with the same flags":  {[]member{{1, 1, 5}, {1, 1, 9}}, []member{{1, 1, 5}, {1, 1, 9}}, true},
	} {
		if _, _, got := strangers(c.first, c.later); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
