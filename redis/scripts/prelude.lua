-- prelude.lua is what acquire.lua, release.lua, renew.lua and revoke.lua have in common.
-- It is put into each where a comment says so. That is behind the fast path, because a
-- server takes time to make a function.
--
-- The script declares these before: lock, line, shares, claims and fence, the keys; id,
-- the claim; now, in microseconds; cur, the value of lock.

-- Shares end on the millisecond. They begin on the next one, so that none is kept
-- shorter than was asked: its holder counts from before.
local ms = math.floor(now / 1000)
local up = ms + 1
local units = 0 -- that the shares weigh

-- The token of the claim if it holds all of the key, and ":kept" if it was released
-- with a Keep.
local mine, kept
if cur and string.sub(cur, 1, #id + 1) == id .. ':' then
  mine, kept = string.match(string.sub(cur, #id + 2), '^(%d+)(.*)$')
  if kept ~= '' and kept ~= ':kept' then mine = nil end
end

local function int(n)
  return string.format('%.0f', n)
end

-- outlive keeps key for ms more at least, without shortening its life.
local function outlive(key, ms)
  local left = redis.call('PTTL', key)
  if left < ms then redis.call('PEXPIRE', key, int(ms)) end
  return left
end

-- lasting runs a command that may make key, and keeps the key for at least ms more. It
-- first tries the command that can end a key. So if the user lacks that right, the script
-- stops before it leaves a key for ever.
local function lasting(ms, command, key, ...)
  local left = outlive(key, ms)
  redis.call(command, key, ...)
  if left < 0 then redis.call('PEXPIRE', key, int(ms)) end
end

-- notice returns the notice that who has had, if it is still remembered (see revoke.lua).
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

-- lost returns the answer that the claim is not granted any more, and why. If the slot counter
-- has been there since the grant of token, a missing fence is no sign of lost data.
local function lost(counter, token)
  local n = notice(id)
  if n and n[1] == 'f' then return with({-1, now, 'forced'}, n) end
  if cur and cur ~= '#shares' and not mine then return {-1, now, 'stolen'} end
  local high, born = string.match(counter and redis.call('GET', counter) or '', '^(%d+):%x*:(%d+)$')
  if high and born - token <= 0 and high - token >= 0 then return {-1, now, 'expired'} end
  return {-1, now, redis.call('EXISTS', fence) == 1 and 'expired' or 'deleted'}
end

local function fits(w, c)
  if not cur then return true end
  return cur == '#shares' and w < c and units + w <= c
end

-- publish says something on a channel. One with {} in its name is in the slot of the
-- keys, whose hash tag goes there: that is how it is on Redis Cluster.
local function publish(channel, message)
  local before, after = string.match(channel, '^(.-{)(}.*)$')
  if not before then return redis.pcall('PUBLISH', channel, message) end
  return redis.pcall('SPUBLISH', before .. string.match(line, '{(.-)}') .. after, message)
end

-- alert sends verb to the waiting claim who, if there is one. After go it asks again, and after
-- next it checks soon whether the called claim has answered.
local function alert(verb, who)
  local channel = who and string.match(redis.call('HGET', claims, who) or '', '^%a %d+ %d+ %d+ %d+ %d+ %d+ (%S+) ')
  if channel then publish(channel, verb .. ' ' .. who) end
end

-- wake drops dead claims from the head of the queue. If there is room for the claim that
-- is at the head then, it calls that claim. The claim has a second to answer, so a dead
-- waiter does not cost the others more. A claim that was called is called again only if
-- the room is new.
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
        -- The second may have died with the first, so also alert the first claim of another
        -- process. An ID begins with its label.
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

-- settle lets lock last as long as the longest share, and no longer.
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
