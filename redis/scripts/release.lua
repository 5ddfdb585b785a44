#!lua flags=allow-oom
-- release.lua withdraws a claim, granted or in the queue, and calls the next.
--
-- KEYS[1]  lock    see acquire.lua
-- KEYS[2]  line    see acquire.lua
-- KEYS[3]  shares  see acquire.lua
-- KEYS[4]  claims  see acquire.lua
-- KEYS[5]  fence   see acquire.lua
-- KEYS[6]  receipt string, optional: the number of the last request that has ended a claim,
--                  for ten seconds. No other request under way has this key
--
-- The slot counter may follow as the last key: see acquire.lua.
--
-- ARGV[1]  claim ID
-- ARGV[2]  token of the grant to end, or 0 to end whatever the ID has
-- ARGV[3]  milliseconds for which a granted claim goes on without its holder, or 0
-- ARGV[4]  with a receipt, the number of the request. A copy of the request has the same
-- ARGV[5]  optional, 0 or, to undo a grant, its last token. Nothing is done unless the fence
--          still has that token, because a repeated acquire may have told the holder of the grant
-- ARGV[6]  optional, with the slot counter: milliseconds for which the fence outlives the lock
--
-- Returns {1, now} if the claim is released or was never granted,
-- {-1, now, reason, notice...} if it was granted and the server has it no more, or
-- {0, now} if it is not undone.

local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local counter = KEYS[6] and string.find(KEYS[#KEYS], '^pawl%.fence:') and table.remove(KEYS)
local id, keep = ARGV[1], tonumber(ARGV[3])
local cur = redis.call('GET', lock)
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]

local undoes = ARGV[5] and ARGV[5] ~= '0'
if undoes and string.match(redis.call('GET', fence) or '', '^%d+') ~= ARGV[5] then return {0, now} end

-- ended notes that this request has ended the claim. An undone grant was never told, so the
-- fence forgets its ID, and the claim may ask again.
local function ended()
  if undoes then redis.call('SET', fence, string.match(redis.call('GET', fence), '^%d+:%x*:'), 'KEEPTTL') end
  if KEYS[6] then redis.call('SET', KEYS[6], ARGV[4], 'PX', '10000') end
end

-- shorten lets the fence end soon after the lock, if the slot counter has reached its token.
-- Then it returns the life that the fence had.
local function shorten()
  if not ARGV[6] then return nil end
  local last = string.match(redis.call('GET', fence) or '', '^%d+')
  local high = string.match(redis.call('GET', counter) or '', '^%d+')
  if not last or not high or high - last < 0 then return nil end
  local had = redis.call('PTTL', fence)
  if keep + ARGV[6] >= had then return nil end
  redis.call('PEXPIRE', fence, string.format('%.0f', keep + ARGV[6]))
  return had
end

local freed, stays = false, false
local token = ARGV[2] == '0' and '%d+' or ARGV[2] -- a pattern
local after = cur and string.sub(cur, 1, #id + 1) == id .. ':' and string.match(string.sub(cur, #id + 2), '^' .. token .. '(.*)$')
if after == ':kept' then return {1, now} end
if after == '' then
  if keep > 0 then
    redis.call('SET', lock, cur .. ':kept', 'PX', ARGV[3])
    stays = true
  else
    redis.call('DEL', lock)
    cur, freed = nil, true
  end
  ended()
end
if freed and string.find(id, '~', 1, true) then -- others of a quorum wait in no queue
  redis.pcall('PUBLISH', 'pawl:free:' .. lock, string.format('%.0f', now))
end
local had = (freed or stays) and shorten()
if (freed or stays and not had) and redis.call('EXISTS', claims) == 0 then
  return {1, now}
end

-- prelude.lua is put in here.

units = tonumber(redis.call('HGET', claims, '#w') or 0)

-- tell lets the first in the queue ask again. It learns when a claim ends that was released
-- with a Keep: nobody calls it then.
local function tell()
  alert('go', redis.call('ZRANGE', line, 0, 0)[1])
end

if freed then
  wake(true)
  return {1, now}
end
if stays then
  -- The life of a fence tells the TTL of its holder. So "#f" keeps for inspect.lua by how much
  -- the fence would have outlived the lock, and the token that this is about.
  if had then lasting(keep, 'HSET', claims, '#f', int(had - keep) .. ' ' .. mine) end
  tell()
  return {1, now}
end

local state, w, c, expiry, rest = string.match(redis.call('HGET', claims, id) or '', '^(%a) (%d+) (%d+) (%d+) %d+ (.*)$')
if state and not string.find(rest, '^' .. token .. ' ') then state = nil end -- the ID has come again
if state == 'w' or state == 'c' then
  redis.call('ZREM', line, id)
  redis.call('HDEL', claims, id)
  wake(false)
  return {1, now}
end
if state and tonumber(expiry) > ms and cur == '#shares' and redis.call('ZSCORE', shares, id) then
  if state == 'k' then return {1, now} end
  if keep > 0 then
    redis.call('HSET', claims, id, string.format('k %s %s %.0f %.0f %s', w, c, up + keep, keep, rest))
    redis.call('ZADD', shares, int(up + keep), id)
    outlive(shares, keep + 1000)
    outlive(claims, keep + 1000)
    settle()
    ended()
    if ARGV[6] and not redis.call('ZRANGE', shares, 1, 1)[1] then shorten() end
    tell()
    return {1, now}
  end
  redis.call('ZREM', shares, id)
  redis.call('HDEL', claims, id)
  units = units - tonumber(w)
  settle()
  ended()
  if not cur then shorten() end
  wake(true)
  return {1, now}
end

if ARGV[2] == '0' or KEYS[6] and redis.call('GET', KEYS[6]) == ARGV[4] then return {1, now} end
return lost(counter, ARGV[2])
