#!lua flags=allow-oom
-- revoke.lua asks the holder of a key to let go, or ends its claim and calls the next.
--
-- KEYS[1]  lock    see acquire.lua
-- KEYS[2]  line    see acquire.lua
-- KEYS[3]  shares  see acquire.lua
-- KEYS[4]  claims  see acquire.lua
-- KEYS[5]  fence   see acquire.lua
-- KEYS[6]  receipt optional, see release.lua
--
-- ARGV[1]  claim ID; for a foreign holder the whole value of lock
-- ARGV[2]  a to ask, f to force
-- ARGV[3]  who asks
-- ARGV[4]  why
-- ARGV[5]  with a receipt, the number of the request
--
-- Returns {1, now} if the claim held the key, or {-1, now, reason, notice...}; see
-- acquire.lua.
--
-- A notice is "kind at expiry length by why": at in microseconds, expiry in
-- milliseconds, and the length of by in bytes. "#n" has the IDs of those who have one,
-- oldest first, each as "length:claimID".

local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local id, kind = ARGV[1], ARGV[2]
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local cur = redis.call('GET', lock)
if KEYS[6] and redis.call('GET', KEYS[6]) == ARGV[5] then return {1, now} end

-- prelude.lua is put in here.

units = tonumber(redis.call('HGET', claims, '#w') or 0)

local function done()
  if KEYS[6] then redis.call('SET', KEYS[6], ARGV[5], 'PX', '10000') end
  return {1, now}
end

local foreign = cur == id and cur ~= '#shares'
local holds = mine ~= nil
local weight, left = 0, redis.call('PTTL', lock)
if cur == '#shares' and redis.call('ZSCORE', shares, id) then
  local w, expiry = string.match(redis.call('HGET', claims, id) or '', '^[hk] (%d+) %d+ (%d+) ')
  if w and tonumber(expiry) > ms then
    holds, weight, left = true, tonumber(w), tonumber(expiry) - ms
  end
end

if foreign then
  if kind == 'a' then return {-2, now} end
  redis.call('DEL', lock)
  cur = nil
  wake(true)
  return done()
end
if not holds then return lost() end

-- The notice, the newest of at most 16.
local ids, index = {}, redis.call('HGET', claims, '#n') or ''
while index ~= '' do
  local n, rest = string.match(index, '^(%d+):(.*)$')
  if not n then break end
  local who = string.sub(rest, 1, tonumber(n))
  if who ~= id then
    if notice(who) then ids[#ids + 1] = who else redis.call('HDEL', claims, '!' .. who) end
  end
  index = string.sub(rest, n + 1)
end
while #ids >= 16 do redis.call('HDEL', claims, '!' .. table.remove(ids, 1)) end
ids[#ids + 1] = id
for i, who in ipairs(ids) do ids[i] = #who .. ':' .. who end
local linger = math.max(3600000, left)
lasting(linger, 'HSET', claims, '#n', table.concat(ids),
  '!' .. id, string.format('%s %.0f %.0f %d ', kind, now, ms + linger, #ARGV[3]) .. ARGV[3] .. ARGV[4])

if kind == 'f' then
  if weight == 0 then
    redis.call('DEL', lock)
    cur = nil
  else
    redis.call('ZREM', shares, id)
    redis.call('HDEL', claims, id)
    units = units - weight
    settle()
  end
  wake(true)
end
return done()
