-- prelude.lua has the code that acquire.lua, release.lua, renew.lua and revoke.lua share. The
-- client inserts it at a marker comment in each. The marker comes after the script's uncontended
-- case, because defining these functions takes server time on every call.
--
-- The script must first declare the key names lock, line, shares, claims and fence; id, the claim
-- ID; now, the server's time in microseconds; and cur, the current value of lock.

-- Expiries are whole milliseconds. ms is the current time rounded down, and up is the next
-- millisecond. A new TTL is added to up, because rounding down could expire a share while its
-- holder still relies on it.
local ms = math.floor(now / 1000)
local up = ms + 1
local units = 0 -- the total weight of all shares

-- If this claim is the exclusive holder, mine is its token. kept is then ":kept" if the claim was
-- released with a minimum hold, or else "".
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

-- notice returns the unexpired notice for a claim ID, if it has one. A notice records a release
-- request or a forced release: see revoke.lua.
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

-- lost returns the reply for a claim that no longer holds, with the reason. If the fence is
-- missing, the reason is normally "deleted", because a fence outlives its lock. But a later
-- holder's release may have let the fence expire early. If the slot counter has existed since this
-- token was granted, the server was not wiped, so the reason is "expired".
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

-- publish sends a message, and ignores errors. On Redis Cluster the channel name contains {}. The
-- hash tag of the keys is inserted there, so that the sharded channel is in their slot.
local function publish(channel, message)
  local before, after = string.match(channel, '^(.-{)(}.*)$')
  if not before then return redis.pcall('PUBLISH', channel, message) end
  return redis.pcall('SPUBLISH', before .. string.match(line, '{(.-)}') .. after, message)
end

-- alert sends a message to a waiter, if that ID exists. After "go" the waiter retries immediately.
-- After "next" it retries soon, in case the waiter that got "go" is dead.
local function alert(verb, who)
  local channel = who and string.match(redis.call('HGET', claims, who) or '', '^%a %d+ %d+ %d+ %d+ %d+ %d+ (%S+) ')
  if channel then publish(channel, verb .. ' ' .. who) end
end

-- wake removes expired waiters from the head of the queue, and wakes the first live one if it fits.
-- That waiter loses its place unless it retries within a second, so a dead waiter delays the queue
-- by a second instead of its TTL. Pass room as true if this request may have unblocked the head. If
-- room is false, a waiter that was already woken is not woken again.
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

-- settle sets lock to expire with its last share, and saves the total weight. If no live share
-- remains, it deletes lock.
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
