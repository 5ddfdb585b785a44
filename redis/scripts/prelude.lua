-- prelude.lua has the code that acquire.lua, release.lua, renew.lua and revoke.lua share. The
-- client inserts it in place of a placeholder comment in each script. The placeholder comes after
-- the script's uncontended case, because defining these functions takes server time on every call.
--
-- The including script must first declare these variables:
--   - lock, line, shares, claims and fence: the Redis key names, see acquire.lua
--   - id: the claim ID
--   - now: the server's time in microseconds
--   - cur: the current value of the lock key

-- Expiries are whole milliseconds. ms is the current time rounded down, and up is the next
-- millisecond. A new TTL is added to up, because rounding down could expire a share while its
-- holder still relies on it.
local ms = math.floor(now / 1000)
local up = ms + 1
local units = 0 -- the total weight of all shares

-- If this claim is the exclusive holder, mine is its token. In that case, kept is ":kept" if the
-- claim was released but keeps the key locked until its minimum hold time is over, and "" if the
-- claim was not released.
local mine, kept
if cur and string.sub(cur, 1, #id + 1) == id .. ':' then
  mine, kept = string.match(string.sub(cur, #id + 2), '^(%d+)(.*)$')
  if kept ~= '' and kept ~= ':kept' then mine = nil end
end

local function int(n)
  return string.format('%.0f', n)
end

-- outlive raises the TTL of key to at least ms, and returns its previous PTTL.
local function outlive(key, ms)
  local left = redis.call('PTTL', key)
  if left < ms then redis.call('PEXPIRE', key, int(ms)) end
  return left
end

-- lasting runs a command that may create key, and gives the key a TTL of at least ms. It calls
-- PEXPIRE before the command too: if the ACL denies PEXPIRE, the script then fails before it has
-- created a key that would never expire.
local function lasting(ms, command, key, ...)
  local left = outlive(key, ms)
  redis.call(command, key, ...)
  if left < 0 then redis.call('PEXPIRE', key, int(ms)) end
end

-- notice returns {kind, time, sender, reason} if somebody has asked the claim with the ID who to
-- release, or has force-released it. It returns nil if there is no such notice, or the notice has
-- expired. revoke.lua writes the notices.
local function notice(who)
  local n = redis.call('HGET', claims, '!' .. who)
  if not n then return nil end
  local kind, at, expiry, by, rest = string.match(n, '^(%a) (%d+) (%d+) (%d+) (.*)$')
  if not kind or tonumber(expiry) <= ms then return nil end
  return {kind, tonumber(at), string.sub(rest, 1, tonumber(by)), string.sub(rest, by + 1)}
end

local function with(reply, n)
  for _, v in ipairs(n or {}) do reply[#reply + 1] = v end
  return reply
end

-- lost returns the reply for a claim that no longer holds the lock, with one of these reasons:
--   - "forced": somebody force-released the claim.
--   - "stolen": the lock has another exclusive holder.
--   - "expired": the claim is gone, but the fence key still exists.
--   - "deleted": the fence key, which normally outlives the lock, is gone too.
-- The fence key can also be gone because a later holder's release shortened its TTL. The optional
-- counter and token detect that case: if the slot counter has existed since the token was granted,
-- the server was not wiped, so the reason is "expired".
local function lost(counter, token)
  local n = notice(id)
  if n and n[1] == 'f' then return with({-1, now, 'forced'}, n) end
  if cur and cur ~= '#shares' and not mine then return {-1, now, 'stolen'} end
  local high, born = string.match(counter and redis.call('GET', counter) or '', '^(%d+):%x*:(%d+)$')
  if high and born - token <= 0 and high - token >= 0 then return {-1, now, 'expired'} end
  return {-1, now, redis.call('EXISTS', fence) == 1 and 'expired' or 'deleted'}
end

-- fits reports whether the holders leave room for a claim with weight w and capacity c.
local function fits(w, c)
  if not cur then return true end
  return cur == '#shares' and w < c and units + w <= c
end

-- publish sends a message, and ignores errors. On Redis Cluster the channel name contains {}.
-- publish inserts the lock's hash tag there, so that the sharded channel is in the same hash slot
-- as the lock's keys.
local function publish(channel, message)
  local before, after = string.match(channel, '^(.-{)(}.*)$')
  if not before then return redis.pcall('PUBLISH', channel, message) end
  return redis.pcall('SPUBLISH', before .. string.match(line, '{(.-)}') .. after, message)
end

-- alert publishes "go" or "next" to the waiter with the claim ID who, if that waiter exists. "go"
-- tells it to retry its acquire immediately. "next" tells it to retry soon, in case the waiter
-- ahead of it, which got "go", has crashed.
local function alert(verb, who)
  local channel = who and string.match(redis.call('HGET', claims, who) or '', '^%a %d+ %d+ %d+ %d+ %d+ %d+ (%S+) ')
  if channel then publish(channel, verb .. ' ' .. who) end
end

-- wake removes expired waiters from the head of the queue, and wakes the first live waiter if the
-- holders do not block it. That waiter loses its place unless it retries within a second, so a
-- dead waiter delays the queue by a second instead of its TTL.
--
-- Set room to true if this request may have unblocked the first waiter, as a release does. If room
-- is false, a waiter that was already woken is not woken again.
local function wake(room)
  for _ = 1, 128 do
    local head = redis.call('ZRANGE', line, 0, room and 31 or 1)
    if not head[1] then return end
    local state, w, c, expiry, rest, channel, label = string.match(redis.call('HGET', claims, head[1]) or '',
      '^(%a) (%d+) (%d+) (%d+) (%d+ %d+ %d+ (%S+) (.*))$')
    if state and tonumber(expiry) > ms then
      if fits(tonumber(w), tonumber(c)) and (room or state == 'w') then
        expiry = math.min(tonumber(expiry), ms + 1000)
        redis.call('HSET', claims, head[1], string.format('c %s %s %.0f %s', w, c, expiry, rest))
        publish(channel, 'go ' .. head[1])
        alert('next', head[2])
        -- If the first two waiters belong to one process, both may be dead, so also alert the first
        -- waiter of another process. A claim ID begins with the label of its process.
        local other, prefix = 2, label .. '/'
        while head[other] and string.sub(head[other], 1, #prefix) == prefix do other = other + 1 end
        if other > 2 then alert('next', head[other]) end
      end
      return
    end
    redis.call('ZREM', line, head[1])
    redis.call('HDEL', claims, head[1])
  end
end

-- settle updates the lock key after a share was released. It makes the key expire when the longest
-- remaining share does, and saves the shares' total weight. If no unexpired share remains, it
-- deletes the lock key.
local function settle()
  local longest = redis.call('ZREVRANGE', shares, 0, 0, 'WITHSCORES')[2]
  if longest and tonumber(longest) > ms then
    redis.call('PEXPIREAT', lock, int(tonumber(longest)))
    lasting(longest - ms + 1000, 'HSET', claims, '#w', int(units))
    return
  end
  redis.call('DEL', lock)
  cur = nil
  if not longest then redis.call('HDEL', claims, '#w') end
end
