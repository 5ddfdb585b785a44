package testserver

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
)

// StartKvrocks starts Apache Kvrocks, which speaks the protocol of Redis, with more arguments.
// Only make soak installs and runs it.
func StartKvrocks(t testing.TB, args ...string) *Redis {
	t.Helper()
	if os.Getenv("PAWL_SOAK") == "" {
		t.Skip("make soak runs it")
	}
	program, dir, port := Conda(t, "kvrocks", "kvrocks"), tempDir(t), FreePort(t)
	r := &Redis{Addr: "127.0.0.1:" + port, process: newProcess(t, "Kvrocks"), program: program}
	r.args = append([]string{"--bind", "127.0.0.1", "--port", port, "--dir", dir, "--workers", "4"}, args...)
	r.Start()
	return r
}

// A Quirk changes a command on its way to Redis, and so mocks a server that is only like Redis.
// The first word is in upper case.
type Quirk func(words []string) []string

// Refusal returns a command that Redis answers with the error text.
func Refusal(text string) []string {
	return []string{"EVAL", "return {err = ARGV[1]}", "0", text}
}

// RefusesScripts answers text to each script that matches pattern.
func RefusesScripts(pattern, text string) Quirk {
	refused := regexp.MustCompile(pattern)
	return func(words []string) []string {
		if words[0] == "EVAL" && refused.MatchString(words[1]) {
			return Refusal(text)
		}
		return words
	}
}

// NeedsKey refuses scripts without a key.
func NeedsKey(words []string) []string {
	if strings.HasPrefix(words[0], "EVAL") && words[2] == "0" {
		return Refusal("ERR Lua scripts without any input keys are not supported")
	}
	return words
}

// HidesTime lets scripts call a command that no script may call, in place of TIME.
func HidesTime(words []string) []string {
	if words[0] == "EVAL" {
		words[1] = strings.ReplaceAll(words[1], "'TIME'", "'MULTI'")
	}
	return words
}

// HasFloats gives scripts the numbers of Dragonfly. There TIME returns numbers, a score is a float,
// and a float in the answer is sent as text. The Lua of Redis has only one type of number, so a
// fraction marks a float here.
func HasFloats(words []string) []string {
	if words[0] == "EVAL" && !strings.HasPrefix(words[1], "#!") {
		words[1] = fmt.Sprintf(withFloats, words[1])
	}
	return words
}

const withFloats = `
local function numbers(call)
  return function(name, ...)
    local reply = call(name, ...)
    if name == 'TIME' then return {tonumber(reply[1]), tonumber(reply[2])} end
    if select(-1, name, ...) == 'WITHSCORES' then
      for i = 2, #reply, 2 do reply[i] = reply[i] + 0.25 end
    end
    return reply
  end
end
local function sent(v)
  if type(v) == 'table' then
    for i, item in ipairs(v) do v[i] = sent(item) end
  end
  return type(v) == 'number' and v ~= math.floor(v) and tostring(v) or v
end
local redis = setmetatable({call = numbers(redis.call), pcall = numbers(redis.pcall)}, {__index = redis})
local function script()
%s
end
return sent(script())`

// HasStrictKeys mocks Kvrocks with lua-strict-key-accessing. There a script can't ask for rights, and
// a write to a key that is not in KEYS raises an error, even in redis.pcall.
func HasStrictKeys(words []string) []string {
	if words[0] == "EVAL" && !strings.HasPrefix(words[1], "#!") {
		words[1] = withStrictKeys + words[1]
	}
	return RefusesScripts(`^#!`, "ERR allow-oom is not supported yet")(words)
}

const withStrictKeys = `
local function strict(call)
  return function(...)
    local name, key = ...
    local allowed = not string.find(' SET DEL PEXPIRE PEXPIREAT HSET HDEL ZADD ZREM ', ' ' .. string.upper(name) .. ' ')
    for _, declared in ipairs(KEYS) do allowed = allowed or key == declared end
    if not allowed then error("Script attempted to access key '" .. key .. "' which is not in the allowed keys") end
    return call(...)
  end
end
local redis = setmetatable({call = strict(redis.call), pcall = strict(redis.pcall), acl_check_cmd = false}, {__index = redis})
`

// StartLookalike returns an address at which the Redis server at target has quirk.
func StartLookalike(t testing.TB, target string, quirk Quirk) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	t.Cleanup(func() { l.Close(); cancel(); all.Wait() })
	all.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { relayCommands(ctx, client, target, quirk) })
		}
	})
	return l.Addr().String()
}

func relayCommands(ctx context.Context, client net.Conn, target string, quirk Quirk) {
	defer client.Close()
	defer context.AfterFunc(ctx, func() { client.Close() })()
	server, err := Dial(ctx, target)
	if err != nil {
		return
	}
	defer server.Close()
	go func() {
		io.Copy(client, server.conn)
		client.Close()
	}()
	for in := (&Client{r: bufio.NewReader(client)}); ; {
		command, _ := in.read()
		list, _ := command.([]any)
		if len(list) == 0 {
			return
		}
		words := []string{strings.ToUpper(fmt.Sprint(list[0]))}
		for _, word := range list[1:] {
			words = append(words, fmt.Sprint(word))
		}
		list = nil
		for _, word := range quirk(words) {
			list = append(list, word)
		}
		if server.Send(list...) != nil {
			return
		}
	}
}
