#!lua flags=allow-oom
-- release.lua releases a holder or removes a waiter, and wakes the next waiter. If the claim is
-- already gone, it decides whether the lock was lost, or this request is a duplicate.
--
-- leave.lua is the fast path for an uncontended key. Both scripts implement these rules, so change
-- them together: releasing only the grant that the request names, the receipt and its ten seconds,
-- shortening the fence only if the slot counter has reached its token, and notifying Redlock's
-- waiters.
--
-- KEYS[1]  lock    see acquire.lua
-- KEYS[2]  line    see acquire.lua
-- KEYS[3]  shares  see acquire.lua
-- KEYS[4]  claims  see acquire.lua
-- KEYS[5]  fence   see acquire.lua
-- KEYS[6]  receipt string, optional: the number of the last request that used this key to release a
--                  holder. It expires after ten seconds. Concurrent requests never share a receipt
--
-- The slot counter may follow as the last key: see acquire.lua.
--
-- ARGV[1]  claim ID
-- ARGV[2]  the token of the grant to release, or 0 to remove the claim whether it holds or waits
-- ARGV[3]  the remaining minimum hold: for how many milliseconds the key stays held, or 0
-- ARGV[4]  with a receipt: the request number, which is the same in a duplicate
-- ARGV[5]  optional: to undo a grant that too few replicas have acknowledged, the last token of its
--          block; otherwise 0
-- ARGV[6]  optional, with the slot counter: for how many milliseconds the fence outlives the lock
--
-- Returns one of
--   {1, now}                       the claim is released, or was never granted
--   {-1, now, reason, notice...}   the claim was granted, but had already been lost
--   {0, now}                       the grant was not undone, because the fence has changed

local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local counter = KEYS[6] and string.find(KEYS[#KEYS], '^pawl%.fence:') and table.remove(KEYS)
local id, keep = ARGV[1], tonumber(ARGV[3])
local cur = redis.call('GET', lock)
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]

-- A duplicate acquire may have reported the grant to its caller, who now relies on it. That
-- duplicate has incremented the fence (see repeated in acquire.lua), so the grant is not undone.
local undoes = ARGV[5] and ARGV[5] ~= '0'
if undoes and string.match(redis.call('GET', fence) or '', '^%d+') ~= ARGV[5] then return {0, now} end

-- ended writes the receipt for this request. For an undo it also removes the claim ID from the
-- fence: the caller never learned of that grant, so it may retry with the same ID.
local function ended()
  if undoes then redis.call('SET', fence, string.match(redis.call('GET', fence), '^%d+:%x*:'), 'KEEPTTL') end
  if KEYS[6] then redis.call('SET', KEYS[6], ARGV[4], 'PX', '10000') end
end

-- shorten makes the fence expire soon after the lock, to save memory. That is safe only if the slot
-- counter has reached the fence's token. It returns the fence's previous TTL, or nil if it changed
-- nothing.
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

-- Release an exclusive lock. It may have expired and passed to another holder while this request
-- was in flight, so the ID must match, and also the token if the request has one.
local freed, stays = false, false
local token = ARGV[2] == '0' and '%d+' or ARGV[2] -- a Lua pattern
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
-- An ID with "~" is a Redlock claim. Redlock has no queue, so its waiters listen on this channel.
if freed and string.find(id, '~', 1, true) then
  redis.pcall('PUBLISH', 'pawl:free:' .. lock, string.format('%.0f', now))
end
local had = (freed or stays) and shorten()
if (freed or stays and not had) and redis.call('EXISTS', claims) == 0 then
  return {1, now}
end

-- prelude.lua is put in here.

units = tonumber(redis.call('HGET', claims, '#w') or 0)

-- tell makes the first waiter retry after a release with a minimum hold. Nobody wakes it when that
-- hold expires, so it needs the remaining time from the reply to its retry.
local function tell()
  alert('go', redis.call('ZRANGE', line, 0, 0)[1])
end

if freed then
  wake(true)
  return {1, now}
end
if stays then
  -- Inspect derives a holder's TTL from how much later the fence expires than the lock. shorten has
  -- changed that difference, so "#f" saves the original one for inspect.lua, with the token.
  if had then lasting(keep, 'HSET', claims, '#f', int(had - keep) .. ' ' .. mine) end
  tell()
  return {1, now}
end

local state, w, c, expiry, rest = string.match(redis.call('HGET', claims, id) or '', '^(%a) (%d+) (%d+) (%d+) %d+ (.*)$')
if state and not string.find(rest, '^' .. token .. ' ') then state = nil end -- a later claim has reused the ID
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

-- The claim is gone. That is a loss, unless the request names no grant, or the receipt shows that
-- an earlier copy of this request released it.
if ARGV[2] == '0' or KEYS[6] and redis.call('GET', KEYS[6]) == ARGV[4] then return {1, now} end
return lost(counter, ARGV[2])
