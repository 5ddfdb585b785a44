#!lua flags=no-writes
-- inspect.lua reports the holders, waiters and notices of a key. It changes nothing.
--
-- KEYS[1]  lock    the lock itself, see acquire.lua
-- KEYS[2]  line    the queue of waiters, see acquire.lua
-- KEYS[3]  shares  the shared holders, see acquire.lua
-- KEYS[4]  claims  the records of waiters and shares, and the notices, see acquire.lua
-- KEYS[5]  fence   the last fencing token, see acquire.lua
--
-- ARGV[1]  the maximum number of shares to list, and also of waiters
-- ARGV[2]  optional: if present, fail on a replica, even a writable one. This check needs
--          permission to run INFO
--
-- Returns {now,
--   the value of lock or "" (see shortened.lua), its TTL in milliseconds,
--   the value of fence or "", its TTL (during a minimum hold, as if the release had not cut it),
--   the number of live shares, {claim ID, record, ...},
--   the number of waiters, {claim ID, record, since, ...},
--   the notices as {claim ID, kind, at, by, why, ...}}
-- since is when a waiter joined the queue. now, since and at are in microseconds. Shares are sorted
-- by expiry. Waiters and notices (see revoke.lua) are listed oldest first. The number of waiters
-- may be too high in a long queue, because only the first max(1000, ARGV[1]) waiters are checked
-- for expiry.

local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local limit = tonumber(ARGV[1])
if ARGV[2] then
  local known, allowed = true, true
  if redis.acl_check_cmd then known, allowed = pcall(redis.acl_check_cmd, 'INFO', 'replication') end
  local info = known and allowed and redis.pcall('INFO', 'replication')
  if type(info) == 'string' and string.find(info, '\nrole:slave') then
    return redis.error_reply('READONLY the state of a replica may be old')
  end
end
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local ms = math.floor(now / 1000)
local lockvalue = redis.call('GET', lock) or ''
local fencevalue = redis.call('GET', fence) or ''

local held, live = {}, 0
if lockvalue == '#shares' then
  local after = string.format('(%.0f', ms)
  live = redis.call('ZCOUNT', shares, after, '+inf')
  for _, who in ipairs(redis.call('ZRANGEBYSCORE', shares, after, '+inf', 'LIMIT', 0, limit)) do
    held[#held + 1] = who
    held[#held + 1] = redis.call('HGET', claims, who) or ''
  end
end

local waiting, waits = redis.call('ZCARD', line), {}
local queue = redis.call('ZRANGE', line, 0, math.max(limit, 1000) - 1, 'WITHSCORES')
for i = 1, #queue, 2 do
  local record = redis.call('HGET', claims, queue[i])
  local expiry = string.match(record or '', '^[wc] %d+ %d+ (%d+) ')
  if not expiry or tonumber(expiry) <= ms then
    waiting = waiting - 1
  elseif #waits < 3 * limit then
    waits[#waits + 1] = queue[i]
    waits[#waits + 1] = record
    waits[#waits + 1] = math.floor(tonumber(queue[i + 1])) -- without math.floor, Dragonfly would reply with a float
  end
end

local notices, index = {}, redis.call('HGET', claims, '#n') or ''
while index ~= '' do
  local n, rest = string.match(index, '^(%d+):(.*)$')
  if not n then break end
  local who = string.sub(rest, 1, tonumber(n))
  local kind, at, expiry, by, text = string.match(redis.call('HGET', claims, '!' .. who) or '',
    '^(%a) (%d+) (%d+) (%d+) (.*)$')
  if kind and tonumber(expiry) > ms then
    for _, v in ipairs({who, kind, tonumber(at), string.sub(text, 1, tonumber(by)), string.sub(text, by + 1)}) do
      notices[#notices + 1] = v
    end
  end
  index = string.sub(rest, n + 1)
end

local left, fenceleft = redis.call('PTTL', lock), redis.call('PTTL', fence)
if string.sub(lockvalue, -5) == ':kept' then
  local longer, token = string.match(redis.call('HGET', claims, '#f') or '', '^(%d+) (%d+)$')
  if token and token == string.match(lockvalue, ':(%d+):kept$') then fenceleft = left + longer end
end

include 'shortened.lua' -- defines shortened
return {now, shortened(lockvalue), left, fencevalue, fenceleft, live, held, waiting, waits, notices}
