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
// key. docs/stores/redis.md has them, too. None creates its key.
var keyCommands = []string{
	"get", "set x xx", "del", "exists", "pexpire 1", "pexpireat 1", "pttl",
	"hget x", "hset x x x", "hdel x", "zadd xx 1 x", "zrem x", "zrange 0 0", "zrevrange 0 0", "zrangebyscore 0 0", "zrank x", "zscore x", "zcard", "zcount 0 0",
}

// All keys of pawl except the locks begin with ownPrefix.
const ownPrefix = "pawl."

// rights checks that scripts run, and that the user has every permission that locks need.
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
	case aclDenied(err):
		do := e.grant("+eval")
		if aclDenied(s.rdb.EvalSha(ctx, "x", nil).Err()) {
			do += " +evalsha"
		}
		e.Found(redisScripting, doctor.Fail, s.name, do, "scripts are not permitted (%v)", err)
		e.Found(redisACL, doctor.Fail, s.name, do, "the user lacks permission to run scripts, which locks need")
		return
	case err != nil:
		e.Found(redisScripting, doctor.Fail, s.name, "fix the error that the server reports", "scripts don't run: %v", err)
		e.Found(redisACL, doctor.Unknown, s.name, "", "this check needs scripts, which don't run")
		return
	}
	missing, optional, absent := e.lacks(ctx, s, answer, plain)
	switch {
	case unknownCommand(s.clock.Err): // no right would help
		absent = slices.DeleteFunc(absent, func(command string) bool { return command == "TIME" })
		e.Found(redisScripting, doctor.Fail, s.name, restoreTime, "the server has no TIME command, and locks need its clock")
	case slices.Contains(missing, "+time"): // REDIS-ACL says so
		e.Found(redisScripting, doctor.Pass, s.name, "", "scripts run")
	default:
		e.timeInScripts(ctx, s)
	}
	// On Redis 6, s.denied tests a permission by running the command in a script. A script can't run
	// EVALSHA, so test that command directly.
	if s.six() && forbidden(s.rdb.EvalSha(ctx, "x", nil).Err()) {
		missing = append(missing, "+evalsha")
	}
	if len(missing) > 0 {
		e.Found(redisACL, doctor.Fail, s.name, e.grant(strings.Join(missing, " ")), "the user lacks permissions that locks need: %s", strings.Join(missing, " "))
	}
	if len(absent) > 0 {
		e.Found(redisACL, doctor.Fail, s.name, "remove rename-command from the server's configuration, or use another server", "the server lacks commands that locks need: %s", strings.Join(absent, ", "))
	}
	for _, right := range optional {
		e.Found(redisACL, doctor.Warn, s.name, e.grant(right), "the user may not %s", withoutRight[right])
	}
	if len(missing)+len(optional)+len(absent) == 0 {
		e.Found(redisACL, doctor.Pass, s.name, "", "the user has all permissions that locks need")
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

// unused returns a key that begins with prefix and does not exist on the server, because its end is
// random.
func unused(prefix string) string { return prefix + "doctor." + rand.Text() }

// denied returns the 1-based indexes of the commands that the user may not run.
func (s *server) denied(ctx context.Context, commands ...any) ([]int64, error) {
	return s.eval(ctx, permitted, commands...).Int64Slice()
}

// withoutRight maps each optional ACL permission to what the user can't do without it. Locking works
// without these permissions.
var withoutRight = map[string]string{
	"+scan": "list locks (pawl ls, completion)",
}

// plainCommands returns the Redis commands that pawl needs for this store and that take no key, such as
// TIME.
func (e *exam) plainCommands() []string {
	all := []string{"evalsha x 0", "time", "scan 0"}
	if e.quarantined() > 0 || len(e.URL.Nodes) > 0 {
		all = append(all, "info")
	}
	return all
}

// lacks turns the numbers of the denied commands into the permissions that locks need, those that
// they can do without, and the commands that the server does not have. A script can't tell why a
// command is denied, so lacks sends the command itself and reads the error.
func (e *exam) lacks(ctx context.Context, s *server, denied []int64, plain []string) (missing, optional, absent []string) {
	is := func(i int) bool { return slices.Contains(denied, int64(i+1)) }
	var commands []string
	for i, c := range keyCommands {
		if is(2*i) && is(2*i+1) { // on both prefixes
			name, rest, _ := strings.Cut(c, " ")
			commands = append(commands, name+" "+unused(ownPrefix)+" "+rest)
		}
	}
	for i, c := range plain {
		if is(2*len(keyCommands) + i) {
			commands = append(commands, c)
		}
	}
	for _, c := range commands {
		name, _, _ := strings.Cut(c, " ")
		switch err := s.send(ctx, c); {
		case withoutRight["+"+name] != "":
			optional = append(optional, "+"+name)
		case unknownCommand(err):
			absent = append(absent, strings.ToUpper(name))
		case !patternDenied(err):
			missing = append(missing, "+"+name)
		}
	}
	for _, prefix := range []string{e.prefix(), ownPrefix} {
		if len(denied) > 0 && s.keyDenied(ctx, unused(prefix)) {
			missing = append(missing, "~"+prefix+"*")
		}
	}
	return missing, optional, absent
}

// send runs a command whose arguments are separated by spaces.
func (s *server) send(ctx context.Context, command string) error {
	var words []any
	for word := range strings.FieldsSeq(command) {
		words = append(words, word)
	}
	return s.rdb.Do(ctx, words...).Err()
}

// wakeups checks that a release can notify waiters. It subscribes to a channel as a waiter does, and
// tests the permissions to publish and unsubscribe.
func (e *exam) wakeups(ctx context.Context, client goredis.UniversalClient, master *server) {
	if e.sharded() && master.six() {
		e.Found(redisPubSub, doctor.Warn, "", "upgrade to Redis 7.0 or Valkey 7.2, or later", "a Redis 6 cluster can't notify waiters, so they poll")
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
	defer cancel()
	subscribe, permission := client.Subscribe, "+subscribe"
	channel := "pawl:wake:doctor"
	commands := []any{"publish " + channel + " x", "unsubscribe " + channel}
	if e.sharded() {
		subscribe, permission = client.SSubscribe, "+ssubscribe"
		channel = "pawl:wake:{doctor}:doctor"
		commands = []any{"spublish " + channel + " x", "sunsubscribe " + channel}
	}
	s := subscribe(ctx, channel)
	defer s.Close()
	_, subscribeErr := s.Receive(ctx)
	missing := []string{missingPermission(subscribeErr, permission, "&pawl:*")}
	denied, err := master.denied(ctx, commands...)
	var names []string
	for _, n := range denied {
		command := commands[n-1].(string)
		name, _, _ := strings.Cut(command, " ")
		names = append(names, name)
		missing = append(missing, missingPermission(master.send(ctx, command), "+"+name, "&pawl:*"))
	}
	slices.Sort(missing)
	do := e.grant(strings.TrimSpace(strings.Join(slices.Compact(missing), " ")))
	switch {
	case subscribeErr != nil:
		e.Found(redisPubSub, doctor.Warn, "", do, "waiters can't subscribe to notifications, so they poll: %v", subscribeErr)
	case err != nil:
		e.Found(redisPubSub, doctor.Unknown, "", "", "can't check whether a release notifies the next waiter: %v", err)
	case slices.Equal(names, []string{"sunsubscribe"}):
		e.Found(redisPubSub, doctor.Warn, "", do, "waiters can't unsubscribe from notifications: sunsubscribe is not permitted")
	case slices.Equal(names, []string{"unsubscribe"}):
		e.Found(redisPubSub, doctor.Warn, "", do, "waiters must reconnect to end their subscriptions: unsubscribe is not permitted")
	case len(names) > 0:
		e.Found(redisPubSub, doctor.Warn, "", do, "a release can't notify the next waiter, so waiters poll: %s is not permitted", names[0])
	default:
		e.Found(redisPubSub, doctor.Pass, "", "", "a release notifies the next waiter")
	}
}
