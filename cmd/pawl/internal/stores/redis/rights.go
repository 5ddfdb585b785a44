package redis

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// permitted asks the server which of ARGV, commands with their arguments, the user
// may not run. Redis 6 can't be asked, so there it tries them: they must change nothing.
// Kvrocks with lua-strict-key-accessing raises an error for their keys. That is no missing right.
const permitted = `#!lua flags=no-writes
local may = redis.acl_check_cmd or function(...)
  local returned, answer = pcall(redis.pcall, ...)
  local err = type(answer) == 'table' and answer.err or returned and '' or tostring(answer)
  return not (string.find(err, 'The user executing') or string.find(err, 'Unknown Redis command'))
end
local denied = {}
for i, line in ipairs(ARGV) do
  local words = {}
  for word in string.gmatch(line, '%S+') do words[#words + 1] = word end
  local known, allowed = pcall(may, unpack(words))
  if not known or not allowed then denied[#denied + 1] = i end
end
return denied`

// The commands that the scripts and the client run on keys, with what follows the
// key. docs/internals/protocol.md has them, too. None creates its key.
var keyCommands = []string{
	"get", "set x xx", "del", "exists", "pexpire 1", "pexpireat 1", "pttl",
	"hget x", "hset x x x", "hdel x", "zadd xx 1 x", "zrem x", "zrange 0 0", "zrevrange 0 0", "zrangebyscore 0 0", "zrank x", "zscore x", "zcard", "zcount 0 0",
}

// All keys of pawl except the locks begin with ownPrefix.
const ownPrefix = "pawl."

// rights asks for what the user lacks.
func (e *exam) rights(ctx context.Context, s *server) {
	var ask []any
	for _, c := range keyCommands {
		name, rest, _ := strings.Cut(c, " ")
		for _, prefix := range []string{e.prefix(), ownPrefix} {
			ask = append(ask, fmt.Sprintf("%s %s %s", name, unused(prefix), rest))
		}
	}
	plain := e.plainCommands()
	for _, c := range plain {
		ask = append(ask, c)
	}
	answer, err := s.denied(ctx, ask...)
	switch {
	case forbidden(err):
		e.Found(redisScripting, doctor.Fail, s.name, e.grant("+eval +evalsha"), "scripts may not be run (%v)", err)
		e.Found(redisACL, doctor.Fail, s.name, e.grant("+eval +evalsha"), "the user may not run scripts, and so can't keep locks")
		return
	case err != nil:
		e.Found(redisScripting, doctor.Fail, s.name, "see what the server says", "scripts don't run: %v", err)
		e.Found(redisACL, doctor.Unknown, s.name, "", "the server could not be asked without a script")
		return
	}
	missing, optional := e.lacks(answer, plain)
	switch {
	case unknownCommand(s.clock.Err): // no right would help
		missing = slices.DeleteFunc(missing, func(right string) bool { return right == "+time" })
		e.Found(redisScripting, doctor.Fail, s.name, restoreTime, "the server has no command TIME, and locks need its clock")
	case slices.Contains(missing, "+time"): // REDIS-ACL says so
		e.Found(redisScripting, doctor.Pass, s.name, "", "scripts run")
	default:
		e.timeInScripts(ctx, s)
	}
	if s.six() && forbidden(s.rdb.EvalSha(ctx, "x", nil).Err()) { // a script can't try it
		missing = append(missing, "+evalsha")
	}
	if len(missing) > 0 {
		e.Found(redisACL, doctor.Fail, s.name, e.grant(strings.Join(missing, " ")), "the user may not do what keeping locks takes: %s", strings.Join(missing, " "))
	}
	for _, right := range optional {
		e.Found(redisACL, doctor.Warn, s.name, e.grant(right), "the user may not %s", withoutRight[right])
	}
	if len(missing)+len(optional) == 0 {
		e.Found(redisACL, doctor.Pass, s.name, "", "the user has all rights that locks take")
	}
}

// restoreTime is the advice for a server that has no command TIME.
const restoreTime = "remove rename-command TIME from the server's configuration, or use another server"

// timeInScripts tries TIME, which some servers keep from scripts whatever the user's rights are.
func (e *exam) timeInScripts(ctx context.Context, s *server) {
	if err := s.eval(ctx, "return redis.call('TIME')").Err(); answered(err) {
		e.Found(redisScripting, doctor.Fail, s.name, "use another server", "scripts may not call TIME, and locks need the server's clock: %v", err)
		return
	}
	e.Found(redisScripting, doctor.Pass, s.name, "", "scripts run")
}

// unused returns a key that does not exist.
func unused(prefix string) string { return prefix + "doctor." + rand.Text() }

// denied returns the numbers, from 1, of the commands that the user may not run.
func (s *server) denied(ctx context.Context, commands ...any) ([]int64, error) {
	return s.eval(ctx, permitted, commands...).Int64Slice()
}

// withoutRight says what can't be done for want of a right that locks can do
// without.
var withoutRight = map[string]string{
	"+scan": "list locks (pawl ls, completion)",
}

// plainCommands returns the commands without a key that pawl needs for this store.
func (e *exam) plainCommands() []string {
	all := []string{"evalsha x 0", "time", "scan 0"}
	if e.quarantined() > 0 || len(e.URL.Nodes) > 0 {
		all = append(all, "info")
	}
	return all
}

// lacks turns the numbers of commands that were denied into rights to give, those
// that locks can do without apart. A pattern of keys is missing if a command that
// may be run on other keys may not on these.
func (e *exam) lacks(denied []int64, plain []string) (missing, optional []string) {
	prefixes := []string{e.prefix(), ownPrefix}
	is := func(i int) bool { return slices.Contains(denied, int64(i+1)) }
	reached := make([]bool, len(prefixes))
	for i := range keyCommands {
		all := true
		for p := range prefixes {
			ok := !is(len(prefixes)*i + p)
			reached[p] = reached[p] || ok
			all = all && !ok
		}
		if all {
			name, _, _ := strings.Cut(keyCommands[i], " ")
			missing = append(missing, "+"+name)
		}
	}
	if len(missing) == len(keyCommands) && len(keyCommands) > 1 { // no key can be reached, by any command
		missing = append(missing, "~"+prefixes[0]+"*", "~"+prefixes[1]+"*")
	} else {
		for p, ok := range reached {
			if !ok {
				missing = append(missing, "~"+prefixes[p]+"*")
			}
		}
	}
	for i, c := range plain {
		if !is(len(prefixes)*len(keyCommands) + i) {
			continue
		}
		name, _, _ := strings.Cut(c, " ")
		if _, ok := withoutRight["+"+name]; ok {
			optional = append(optional, "+"+name)
		} else {
			missing = append(missing, "+"+name)
		}
	}
	return missing, optional
}

// wakeups tries to listen to a channel as those who wait do, and asks whether one may
// publish.
func (e *exam) wakeups(ctx context.Context, client goredis.UniversalClient, master *server) {
	if e.sharded() && master.six() {
		e.Found(redisPubSub, doctor.Warn, "", "upgrade to Redis 7.0 or Valkey 7.2, or later", "a cluster of Redis 6 can't call waiters, so they poll")
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
	defer cancel()
	subscribe, verbs, publish := client.Subscribe, "+subscribe +publish", "publish"
	channel := "pawl:wake:doctor"
	if e.sharded() {
		subscribe, verbs, publish = client.SSubscribe, "+ssubscribe +sunsubscribe +spublish", "spublish"
		channel = "pawl:wake:{doctor}:doctor"
	}
	do := e.grant(verbs + " &pawl:*")
	s := subscribe(ctx, channel)
	defer s.Close()
	if _, err := s.Receive(ctx); err != nil {
		e.Found(redisPubSub, doctor.Warn, "", do, "those who wait can't listen, and ask again and again instead: %v", err)
		return
	}
	denied, err := master.denied(ctx, publish+" "+channel+" x")
	switch {
	case err != nil:
		e.Found(redisPubSub, doctor.Unknown, "", do, "whether the next in the queue can be called is not told")
	case len(denied) > 0:
		e.Found(redisPubSub, doctor.Warn, "", do, "the next in the queue can't be called, and asks again and again instead: %s is not permitted", publish)
	default:
		e.Found(redisPubSub, doctor.Pass, "", "", "those who wait are called")
	}
}
