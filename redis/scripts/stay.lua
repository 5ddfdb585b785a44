#!lua flags=allow-oom
-- stay.lua keeps a waiter's place in the queue during a pause, in which acquire.lua refuses it. It
-- restarts the waiter's TTL, also if a release has woken it since. It grants nothing, and adds no waiter.
--
-- KEYS[1]  line    see acquire.lua
-- KEYS[2]  claims  see acquire.lua
--
-- ARGV[1]  claim ID
--
-- Returns 1 if the claim has a place, or else 0.

local line, claims, id = KEYS[1], KEYS[2], ARGV[1]
local size, ttl, rest = string.match(redis.call('HGET', claims, id) or '', '^[wc] (%d+ %d+) %d+ (%d+) (.*)$')
if not size then return 0 end

local keep = string.format('%.0f', ttl + 1000)
for _, key in ipairs({line, claims}) do
  if redis.call('PTTL', key) < ttl + 1000 then redis.call('PEXPIRE', key, keep) end
end
local time = redis.call('TIME')
local expiry = time[1] * 1000 + math.floor(time[2] / 1000) + 1 + ttl
redis.call('HSET', claims, id, string.format('w %s %.0f %s %s', size, expiry, ttl, rest))
return 1
