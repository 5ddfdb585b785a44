package goredis

import (
	"cmp"
	"errors"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/percent"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/storeurl"
)

// The schemes, without TLS.
const (
	schemeServer   = "redis"
	schemeSocket   = "redis+unix"
	schemeSentinel = "redis+sentinel"
	schemeCluster  = "redis+cluster"
	schemeRedlock  = "redlock+redis"
)

var (
	errDB        = errors.New("its database is not a number from 0 to 999999")
	errClusterDB = errors.New("a cluster has one database, number 0, and no other path")
	errMaster    = errors.New("it lacks the name of the master: redis+sentinel://s1,s2/NAME")
	errSeveral   = errors.New("several URLs are the nodes of a quorum: all redis:// or all rediss://, and alike but for host, user and password")
)

// Opener returns the opener of Redis and Valkey: a server, Sentinel, a cluster, or Redlock.
// The nodes of Redlock get the checks of [Probe].
func Opener() storeurl.Opener {
	return storeurl.Opener{
		Schemes: []storeurl.Scheme{
			{Name: "redis", TLSName: "rediss", Port: 6379, Form: "redis://host[:6379][/db]",
				Help: "a Redis or Valkey server; over TLS: rediss://"},
			{Name: "redis+unix", Form: "redis+unix:///path[?db=n]",
				Help: "the same on a Unix socket; also unix://"},
			{Name: "redis+sentinel", TLSName: "rediss+sentinel", Port: 26379, Several: true, Form: "redis+sentinel://s1[:26379],s2/master[/db]",
				Help: "the master that Sentinel names; over TLS: rediss+sentinel://; also redis-sentinel://"},
			{Name: "redis+cluster", TLSName: "rediss+cluster", Port: 6379, Several: true, Form: "redis+cluster://h1[:6379],h2",
				Help: "a Redis Cluster, some of its nodes; over TLS: rediss+cluster://"},
			{Name: "redlock+redis", TLSName: "redlock+rediss", Port: 6379, Several: true, Form: "redlock+redis://h1[:6379],h2,h3[/db]",
				Help: "independent servers, of which a majority decides; write the hosts alike for all clients; over TLS: redlock+rediss://"},
		},
		Aliases: map[string]string{
			"unix": schemeSocket, "redis+socket": schemeSocket, "redis-socket": schemeSocket, "redlock": schemeRedlock,
			"redis-sentinel": schemeSentinel, "rediss-sentinel": "rediss+sentinel", "redis+tls": "rediss", "redis+ssl": "rediss",
		},
		Parameters:        urlParameters(),
		PasswordVariables: []string{"PAWL_PASSWORD", "REDISCLI_AUTH"},
		Promises:          func(u *storeurl.URL) storeurl.Promises { return storeurl.Promises{Quorum: len(u.Nodes) > 0} },
		Rewrite:           rewriteURL,
		Clean:             cleanURL,
		Join:              joinURLs,
		Open:              openURL,
	}
}

func urlParameters() []storeurl.Parameter {
	list := slices.Concat(opening.Names("db database", opening.As("db")), opening.TLS(),
		[]storeurl.Parameter{
			{Name: "sentinel_username", Secret: true, Form: "sentinel_username=name, sentinel_password=text",
				Help: "Sentinel: user and password for the sentinels themselves"},
			{Name: "sentinel_password", Secret: true, Variable: "PAWL_SENTINEL_PASSWORD"},
			{Name: "sentinelMasterId"},
			opening.Span("quarantine", "60s", "Redis, but no cluster: how long a server grants nothing after it may have forgotten its locks; give the longest --ttl of all clients"),
			{Name: "prefix", Form: "prefix=lock:", Help: "Redis: begins the name of each lock; all clients of a lock must agree on it"},
			{Form: "pool_size=4, dial_timeout=2s, …", Help: "Redis: the timeouts, pool, protocol and client_name of go-redis"},
		},
		opening.Names("master_name", opening.As("sentinelMasterId")),
		opening.Names("ssl tls", readTLS), opening.Names("skip_verify", opening.Insecure),
		opening.Names("ssl_ca_certs", opening.CA), opening.Names("ssl_certfile", opening.Cert), opening.Names("ssl_keyfile", opening.Key),
		opening.Names("ssl_cert_reqs", opening.Choice(opening.Insecure, map[string]string{
			"none": "true", "cert_none": "true", "optional": "false", "cert_optional": "false", "required": "false", "cert_required": "false"})),
		opening.Names("username password", func(*storeurl.URL, string) error {
			return errors.New("belongs before the host: redis://user:password@host")
		}),
		// The core retries and keeps deadlines by itself.
		opening.Names("max_retries min_retry_backoff max_retry_backoff retry_on_timeout timeout socket_timeout socket_connect_timeout "+
			"socket_keepalive health_check_interval max_connections decode_responses encoding family", opening.Ignore))
	for name := range strings.FieldsSeq(tunable) {
		list = append(list, storeurl.Parameter{Name: name, Read: func(u *storeurl.URL, value string) error {
			u.Set(name, value)
			_, err := tuning(u)
			return err
		}})
	}
	return list
}

// tunable are the parameters that go-redis reads.
const tunable = "protocol client_name dial_timeout read_timeout write_timeout pool_size pool_timeout pool_fifo " +
	"min_idle_conns max_idle_conns max_active_conns conn_max_idle_time conn_max_lifetime"

func tuning(u *storeurl.URL) (*goredis.Options, error) {
	q := url.Values{}
	for name := range strings.FieldsSeq(tunable) {
		if value := u.Get(name); value != "" {
			q.Set(name, value)
		}
	}
	o, err := goredis.ParseURL("redis://?" + q.Encode())
	if err != nil || o.DialTimeout < 0 || !slices.Contains([]int{0, 2, 3}, o.Protocol) {
		return nil, errors.New("has a value that go-redis does not take: write it as in dial_timeout=3s, pool_size=10 or protocol=2")
	}
	if sizes := []int{o.PoolSize, o.MinIdleConns, o.MaxIdleConns, o.MaxActiveConns}; slices.Min(sizes) < 0 || slices.Max(sizes) > 65535 {
		return nil, errors.New("is not a number from 0 to 65535")
	}
	o.DialTimeout, o.PoolSize = cmp.Or(o.DialTimeout, opening.DialTimeout), cmp.Or(o.PoolSize, poolSize)
	return o, nil
}

func readTLS(u *storeurl.URL, value string) error {
	on, err := strconv.ParseBool(value)
	switch {
	case err != nil:
		return errors.New("is neither true nor false")
	case !on && u.Secure(), on && u.Scheme == schemeSocket:
		return opening.ErrConflict
	case on:
		u.Scheme = u.Kind().TLSName
	}
	return nil
}

// rewriteURL takes valkey for redis, and makes a parameter of the master in Lettuce's fragment.
func rewriteURL(text string) string {
	scheme, rest, ok := strings.Cut(text, "://")
	if !ok {
		return text
	}
	scheme = strings.Replace(strings.ToLower(scheme), "valkey", "redis", 1)
	at := strings.LastIndexByte(rest, '@') + 1
	if before, master, ok := strings.Cut(rest[at:], "#"); ok && strings.HasSuffix(scheme, "-sentinel") {
		if !strings.Contains(before, "?") {
			before += "?"
		}
		rest = rest[:at] + before
		if master != "" {
			rest += "&sentinelMasterId=" + percent.Encode(master, "&")
		}
	}
	return scheme + "://" + rest
}

// cleanURL ends RawPath with the number of the database. For Sentinel, Path becomes the master.
func cleanURL(u *storeurl.URL) error {
	kind := u.Kind().Name
	switch {
	case kind != schemeSentinel && u.Get("sentinel_username")+u.Get("sentinel_password")+u.Get("sentinelMasterId") != "":
		return errors.New("it has a parameter for Sentinel: write redis+sentinel://s1,s2/NAME")
	case kind == schemeCluster && u.Get("quarantine") != "":
		return errors.New("a cluster does not take the parameter quarantine: leave it out")
	case kind == schemeSocket && u.TLS != (storeurl.TLS{}):
		return errors.New("it has a parameter for TLS, which a socket does not have: leave it out")
	}
	if u.Get("prefix") == redis.DefaultPrefix {
		u.Set("prefix", "")
	}
	number := ""
	if kind != schemeSocket {
		number = strings.TrimPrefix(u.RawPath, "/")
		u.Path, u.RawPath = "", ""
	}
	if kind == schemeSentinel {
		if u.Path = u.Get("sentinelMasterId"); u.Path == "" {
			u.Path, number, _ = strings.Cut(number, "/")
			u.Path = percent.Decode(u.Path)
		}
		if u.Path == "" || strings.ContainsFunc(u.Path, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
			return errMaster
		}
		u.Set("sentinelMasterId", "")
		u.RawPath = "/" + percent.Encode(u.Path, "%?&#@=/")
	}
	if err := cleanDatabase(u, strings.TrimSuffix(number, "/")); err != nil {
		return err
	}
	if kind == schemeRedlock {
		for _, h := range u.Hosts {
			n := *u
			n.Scheme, n.Hosts, n.Nodes = strings.TrimPrefix(u.Scheme, "redlock+"), []storeurl.Host{h}, nil
			u.Nodes = append(u.Nodes, &n)
		}
		u.User, u.Password, u.HasPassword = "", "", false // the nodes have them
	}
	return nil
}

func cleanDatabase(u *storeurl.URL, inPath string) error {
	inQuery := u.Get("db")
	u.Set("db", "")
	n, err := strconv.ParseUint(cmp.Or(inPath, inQuery, "0"), 10, 32)
	switch kind := u.Kind().Name; {
	case inPath != "" && inQuery != "" && inPath != inQuery:
		return errors.New("its path and its parameter db name two databases: leave one out")
	case kind == schemeCluster && (err != nil || n != 0):
		return errClusterDB
	case err != nil || n > 999999:
		return errDB
	case kind == schemeSocket && n != 0:
		u.Set("db", strconv.Itoa(int(n)))
	case kind != schemeSocket && kind != schemeCluster:
		u.RawPath += "/" + strconv.Itoa(int(n))
	}
	return nil
}

func database(u *storeurl.URL) int {
	if u.Scheme == schemeSocket {
		return opening.Number(u, "db")
	}
	n, _ := strconv.Atoi(path.Base(u.RawPath)) // cleanDatabase has written it
	return n
}

func joinURLs(nodes []*storeurl.URL) (*storeurl.URL, error) {
	first := nodes[0]
	u := *first
	u.Scheme, u.Hosts, u.Nodes = "redlock+"+first.Scheme, nil, nodes
	u.User, u.Password, u.HasPassword = "", "", false
	for _, n := range nodes {
		moved := *n
		moved.Hosts = first.Hosts
		if n.Kind().Name != schemeServer || moved.String() != first.String() {
			return nil, errSeveral
		}
		u.Hosts = append(u.Hosts, n.Hosts...)
	}
	return &u, nil
}
