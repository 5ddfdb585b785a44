#!lua
-- acquire.lua makes one attempt to have a claim granted.
--
-- KEYS[1]  lock    string: "claimID:token" of the exclusive holder, then ":kept"
--                  if it was released with a Keep; "#shares" while shares are held
-- KEYS[2]  line    sorted set: claims that wait, by arrival in microseconds
-- KEYS[3]  shares  sorted set: claims that hold a share, by expiry in milliseconds
-- KEYS[4]  claims  hash: claim ID -> record, for claims in the two sets;
--                  "#w" -> the weight of all shares; "!claimID" -> a notice, and
--                  "#n" -> the IDs that have one (see revoke.lua); "#f", see release.lua
-- KEYS[5]  fence   string: "token:incarnation:claimID", the last token given out
-- KEYS[6]  marker  string: "run until floor written length settings", the server that may
--                  grant, and when; only with a quarantine, and not on a cluster
--
-- The slot counter may follow as the last key. It is a string, "high:incarnation:born", and
-- stands in for the fences that releases have shortened. High has 16 digits, and never falls.
-- Born is the time of its first grant, in microseconds.
--
-- A record is "state weight capacity expiry ttl token block channel label", with
-- times in milliseconds. States: w waits, c was called and waits, h holds a share,
-- k holds a share that was released with a Keep.
--
-- ARGV[1]  claim ID
-- ARGV[2]  TTL in milliseconds
-- ARGV[3]  weight
-- ARGV[4]  capacity; equal to the weight for an exclusive claim
-- ARGV[5]  the sender's deadline in microseconds of this server's clock, 0 for none
-- ARGV[6]  1 to stay in the queue when there is no room, 2 to downgrade a granted claim,
--          3 to rejoin a hold of a quorum, else 0; plus 4 if the server may evict keys;
--          plus 8 if senders may undo a grant; plus 16 to raise the slot counter
-- ARGV[7]  number of tokens wanted
-- ARGV[8]  candidate token, 0 for none; to rejoin, the floor that a majority has stored
-- ARGV[9]  wake channel; {} in it stands for the hash tag of the keys, and is for
--          Redis Cluster. To rejoin, the token that the hold has on this server
-- ARGV[10] label
-- ARGV[11] with a quarantine, the longest TTL in milliseconds
-- ARGV[12] with a quarantine, what is added to it, in milliseconds
-- ARGV[13] with a quarantine, what else its clients have to agree on
--
-- Returns one of
--   {1, now, token, block, notice...}               granted
--   {1, now, token, block, weight, notice...}       a share of that weight is granted again
--   {0, now, place, left, last, kind, id, record}   no room; what is in the way is of
--       kind 1 (id is the value of lock), 2 (a share) or 3 (a claim that waits)
--   {-1, now, reason, notice...}                    was granted, and is not any more
--   {-2, now}                                       came after the sender's deadline
--   {-3, now, left}                                 in quarantine for so long
--   {-4, now, settings}                             others have another quarantine
-- with now in microseconds, left in milliseconds (-1: never ends) and a notice of
-- kind (a asked, f forced), time in microseconds, by, why.
--
-- The marker has the run ID of the server that wrote it. Then come four numbers in
-- microseconds: the end of the quarantine, a floor for tokens, the time of writing, and
-- the length of the quarantine. ARGV[11] to ARGV[13] follow. The marker lives for 90 days.
-- Without it a server begins a quarantine, because it may have lost everything.

local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local counter = KEYS[6] and string.find(KEYS[#KEYS], '^pawl%.fence:') and table.remove(KEYS)
local id, ttl = ARGV[1], ARGV[2]
local exclusive = ARGV[3] == ARGV[4]
local queue, downgrade, evicts = ARGV[6] % 4 == 1, ARGV[6] % 4 == 2, ARGV[6] % 8 >= 4
local rejoin = ARGV[6] % 4 == 3
local call, format = redis.call, string.format

local time = call('TIME')
local now = time[1] * 1000000 + time[2]
if ARGV[5] ~= '0' and now > tonumber(ARGV[5]) then
  return {-2, now}
end

-- A server that is not the one of the marker may have forgotten what it granted, or
-- have old counters. INFO tells whether it is: a marker alone comes back with an old
-- snapshot, and is on a replica too. The marker is written and kept whatever becomes of
-- the claim.
local inc, least = '', 0
if ARGV[11] then
  local info = redis.pcall('INFO', 'server')
  local at = type(info) == 'string' and string.find(info, 'run_id:', 1, true) -- much faster than a pattern
  local run = at and string.match(info, '^%x+', at + 7)
  if not run then
    return redis.error_reply('NORUNID the server does not tell its run_id, which a quarantine takes: grant +info, or use a server that has one')
  end
  inc = string.sub(run, 1, 8)
  if KEYS[6] then
    if tonumber(ttl) > tonumber(ARGV[11]) then
      return redis.error_reply('TTLTOOLONG the TTL is longer than the quarantine allows')
    end
    local ours = ARGV[11] .. ' ' .. ARGV[12] .. ' ' .. ARGV[13]
    local length = math.max((ARGV[11] + ARGV[12]) * 1000, 2000000)
    local ran, ends, floor, written, long, settings = string.match(call('GET', KEYS[6]) or '',
      '^(%x+) (%d+) (%d+) (%d+) (%d+) (%d+ %d+ .*)$')
    least, ends = tonumber(floor or 0), tonumber(ends or 0)
    local changed = true
    if ran ~= run then
      length = math.max(length, tonumber(long or 0)) -- theirs may have been longer
      ends, least = now + length, math.max(least, now + 2000000)
    elseif settings ~= ours then
      return {-4, now, settings}
    else
      length = tonumber(long)
      changed = ends > now + length or now - written > 86400000000
      ends = math.min(ends, now + length) -- the clock may have been set back
    end
    if changed then
      call('SET', KEYS[6], format('%s %.0f %.0f %.0f %.0f %s', run, ends, least, now, length, ours), 'PX', 7776000000)
    end
    if now < ends and not downgrade then
      return {-3, now, math.ceil((ends - now) / 1000)}
    end
  end
end

-- Once a server has evicted a key, a lock that looks free may have a holder.
local stats = evicts and not downgrade and call('INFO', 'stats')
local evicted = stats and string.find(stats, '\nevicted_keys:', 1, true) -- much faster than a pattern
if evicted and string.find(stats, '^[1-9]', evicted + 14) then
  local memory = call('INFO', 'memory')
  local policy = string.match(memory, '\nmaxmemory_policy:(%S+)')
  if policy ~= 'noeviction' and string.find(memory, '\nmaxmemory:[1-9]') then
    return redis.error_reply('EVICTS maxmemory-policy is ' .. policy .. ' and the server has evicted keys, so it may have dropped ' ..
      'a held lock: stop the holders and run CONFIG SET maxmemory-policy noeviction, or use another server' ..
      (string.find(id, '~%d+$') and '' or '; or accept that two can hold a lock, with ?allow_eviction=true or Options.AllowEviction'))
  end
end

local cur = call('GET', lock)
local last, lastinc, lastid = 0, nil, nil
local f = call('GET', fence)
if f then
  last, lastinc, lastid = string.match(f, '^(%d+):(%x*):(.*)$')
  last = tonumber(last)
  if not last then
    return redis.error_reply('BADFENCE the last token of the key is unreadable')
  end
end

-- The new token. Without a candidate it is the clock if that is ahead, so that
-- tokens go on rising when the counter is lost. A candidate far beyond the clock is
-- ignored, so that no client with a wrong clock can push the counter to its end.
-- A counter of another incarnation may be older than tokens that were given out
-- since: the token leaps over a second's worth of them.
local token, block = last + 1, tonumber(ARGV[7])
if f and inc ~= '' and lastinc ~= inc then token = last + 1048576 end
if ARGV[8] == '0' then
  if now > token then token = now end
else
  local candidate = tonumber(ARGV[8])
  if not f then
    token = math.max(token, least + 1, now - 1000000)
  elseif inc ~= '' and lastinc ~= inc then
    token = math.max(token, now + 1000000)
  end
  if candidate > token and candidate <= now + 1000000 then token = candidate end
end

-- The slot counter rises with the clock, or by the block. It takes no candidate, floor or large
-- block, because then one key could push the tokens of all others ahead.
local raises, newcounter, counterttl = ARGV[6] % 32 >= 16, nil, nil
if counter and (raises or not f) then
  local high, highinc, born = string.match(call('GET', counter) or '0::', '^(%d+):(%x*):(%d*)$')
  if not high then
    return redis.error_reply('BADFENCE the slot counter ' .. counter .. ' is unreadable: delete it if the clock is right')
  end
  high = high + 1
  if inc ~= '' and highinc ~= inc then high, highinc = high + 1048575, inc end
  if not f and high > token then token = high end
  if raises then
    high = math.max(now, high) + (block > 16 and 0 or block - 1)
    newcounter = format('%016.0f:%s:%s', high, highinc, born == '' and format('%.0f', now) or born)
    counterttl = format('%.0f', 86400000 + (high - now) / 1000)
  end
end
local spent = token > 9007199254740992 - 65536 -- beyond, Lua can't count exactly
local text = format('%.0f', token)
local newfence = (block == 1 and text or format('%.0f', token + block - 1)) .. ':' .. inc .. ':' .. id
local fencettl = '86400000'
if ttl * 10 > 86400000 then fencettl = format('%.0f', ttl * 10) end

-- Nobody holds the key, nobody waits for it and nobody has had a notice.
if exclusive and not rejoin and not downgrade and not cur and lastid ~= id and not spent and call('EXISTS', claims) == 0 then
  if newcounter then call('SET', counter, newcounter, 'PX', counterttl) end
  call('SET', fence, newfence, 'PX', fencettl)
  call('SET', lock, id .. ':' .. text, 'PX', ttl)
  return {1, now, token, block}
end

ttl = tonumber(ttl)
local weight, capacity = tonumber(ARGV[3]), tonumber(ARGV[4])

-- prelude.lua is put in here.

-- A later winner has raised the counter above the floor, so its servers refuse a rejoin. The
-- marker's floor stands in for a counter that was lost. The fence keeps its incarnation, so the
-- next token still leaps over those that an old snapshot lacks.
if rejoin then
  local floor, n = tonumber(ARGV[8]), notice(id)
  if cur or last >= floor or least >= floor or n and n[1] == 'f' then return lost() end
  call('SET', fence, ARGV[8] .. ':' .. (lastinc or inc) .. ':' .. id, 'PX', fencettl)
  call('SET', lock, id .. ':' .. ARGV[9], 'PX', ARGV[2])
  return {1, now, tonumber(ARGV[9]), 1}
end

local function record(state, w, c, token, block)
  return string.format('%s %.0f %.0f %.0f %.0f %.0f %.0f %s %s', state, w, c, up + ttl, ttl, token, block, ARGV[9], ARGV[10])
end

-- share writes the record of a share of ours, and lets the keys live as long as it.
local function share(w, c, token, block)
  lasting(ttl + 1000, 'HSET', claims, id, record('h', w, c, token, block))
  lasting(ttl + 1000, 'ZADD', shares, int(up + ttl), id)
  local longest = redis.call('ZREVRANGE', shares, 0, 0, 'WITHSCORES')[2]
  redis.call('SET', lock, '#shares', 'PX', int(longest - ms)) -- PXAT needs Redis 6.2
  redis.call('PEXPIREAT', lock, int(tonumber(longest)))
  cur = '#shares'
  if units > 0 then redis.call('HSET', claims, '#w', int(units)) end
end

-- repeated keeps the fence for a claim that gets its grant again. Another copy of the request
-- may be about to undo the grant, while this copy tells the holder of it. So the fence skips a
-- token, and then release.lua undoes nothing.
local function repeated()
  if ARGV[6] % 16 >= 8 and lastid == id then
    redis.call('SET', fence, int(last + 1) .. ':' .. lastinc .. ':' .. id, 'PX', fencettl)
  else
    redis.call('PEXPIRE', fence, fencettl)
  end
end

-- The claim holds all of the key: the same grant again, or a share of it.
if mine then
  if kept ~= '' then return lost() end
  local granted = tonumber(mine)
  block = lastid == id and math.max(1, math.min(block, last - granted + 1)) or 1
  repeated()
  local less = downgrade and not exclusive
  if not less then
    redis.call('PEXPIRE', lock, ARGV[2])
  else
    units = weight
    share(weight, capacity, granted, block)
  end
  local reply = with({1, now, granted, block}, notice(id))
  if less then wake(true) end
  return reply
end

local weighed = redis.call('HGET', claims, '#w')
units = tonumber(weighed or 0)

-- The claim holds a share, or waits.
local own = redis.call('HGET', claims, id)
local state, w, c, expiry, _, held, tokens = string.match(own or '',
  '^(%a) (%d+) (%d+) (%d+) (%d+) (%d+) (%d+) (%S+) (.*)$')
local waits = false
if state and tonumber(expiry) > ms then
  if state == 'w' or state == 'c' then
    waits = true
  elseif cur == '#shares' and redis.call('ZSCORE', shares, id) then
    if state == 'k' then return lost() end
    local less = downgrade and not exclusive and weight < tonumber(w)
    if less then
      units = units - tonumber(w) + weight
      w, c = weight, capacity
    end
    share(tonumber(w), tonumber(c), tonumber(held), tonumber(tokens))
    repeated()
    local reply = with({1, now, tonumber(held), tonumber(tokens), tonumber(w)}, notice(id))
    if less then wake(true) end
    return reply
  end
elseif state == 'w' or state == 'c' then
  redis.call('ZREM', line, id)
  redis.call('HDEL', claims, id)
end
if downgrade then return lost() end
if not waits then
  local n = notice(id)
  if lastid == id or n and n[1] == 'f' then return lost() end
end
if spent then return redis.error_reply('FENCEOVERFLOW the tokens of the key have run out') end

-- Shares that have ended go, at most 128 of them; all have if lock is not theirs.
local crowded, shared = false, redis.call('EXISTS', shares) == 1
if shared then
  local dead
  if cur == '#shares' then
    dead = redis.call('ZRANGEBYSCORE', shares, '-inf', int(ms), 'LIMIT', 0, 128)
  else
    dead = redis.call('ZRANGE', shares, 0, 127)
  end
  for _, who in ipairs(dead) do
    local weighs = string.match(redis.call('HGET', claims, who) or '', '^%a (%d+) ')
    units = units - tonumber(weighs or 0)
    redis.call('ZREM', shares, who)
    redis.call('HDEL', claims, who)
  end
  crowded = #dead == 128
  if #dead > 0 then
    weighed = int(units)
    lasting(ttl + 1000, 'HSET', claims, '#w', weighed)
    shared = redis.call('EXISTS', shares) == 1
  end
end
if not crowded and not shared then
  units = 0
  if weighed then redis.call('HDEL', claims, '#w') end
  if cur == '#shares' then
    redis.call('DEL', lock)
    cur = nil
  end
end

-- So do dead claims at the head of the line.
local head, headrecord, silent
for i = 1, 129 do
  head = redis.call('ZRANGE', line, 0, 0)[1]
  headrecord = head and (waits and head == id and own or redis.call('HGET', claims, head))
  local alive = string.match(headrecord or '', '^%a %d+ %d+ (%d+) ')
  if not head or alive and tonumber(alive) > ms then break end
  if i == 129 then
    crowded = true
    break
  end
  silent = string.match(headrecord or '', '^c %d+ %d+ %d+ %d+ %d+ %d+ %S+ (.+)$') or silent
  redis.call('ZREM', line, head)
  redis.call('HDEL', claims, head)
end

-- A waiter with the label silent has missed its call, so its process may be dead. Call the waiters
-- with that label together: those that answer keep their places, and the others cost one second
-- in total. If the sender has that label too, the process was slow or has been restarted, and only
-- the waiters ahead of the sender are in doubt.
if silent then
  for _, who in ipairs(redis.call('ZRANGE', line, 0, 255)) do
    if who == id and silent == ARGV[10] then break end
    local size, ends, rest, channel, label = string.match(redis.call('HGET', claims, who) or '',
      '^w (%d+ %d+) (%d+) (%d+ %d+ %d+ (%S+) (.*))$')
    if label == silent then
      redis.call('HSET', claims, who, format('c %s %.0f %s', size, math.min(tonumber(ends), ms + 1000), rest))
      publish(channel, 'go ' .. who)
    end
  end
end

if not crowded and (not head or head == id) and fits(weight, capacity) then
  if waits then
    redis.call('ZREM', line, id)
    redis.call('HDEL', claims, id)
  end
  if newcounter then call('SET', counter, newcounter, 'PX', counterttl) end
  redis.call('SET', fence, newfence, 'PX', fencettl)
  if exclusive then
    redis.call('SET', lock, id .. ':' .. text, 'PX', ARGV[2])
  else
    units = units + weight
    share(weight, capacity, token, block)
    wake(true)
  end
  return {1, now, token, block}
end

local place = 0
if queue then
  lasting(ttl + 1000, 'HSET', claims, id, record('w', weight, capacity, 0, 0))
  if waits then
    outlive(line, ttl + 1000)
  else
    local newest = redis.call('ZREVRANGE', line, 0, 0, 'WITHSCORES')[2]
    lasting(ttl + 1000, 'ZADD', line, int(math.max(now, tonumber(newest or 0) + 1)), id)
  end
  place = redis.call('ZRANK', line, id) + 1
elseif waits then
  redis.call('ZREM', line, id)
  redis.call('HDEL', claims, id)
end

-- Nobody has room beside one who holds all of the key, and the head of the line lives.
if crowded or not cur or cur == '#shares' then wake(false) end
local reply
if cur == '#shares' then
  -- The first to end, if nobody renews it: a share, or the claim at the head of the queue.
  local who, ends = unpack(redis.call('ZRANGE', shares, 0, 0, 'WITHSCORES'))
  local other = head ~= id and string.match(headrecord or '', '^%a %d+ %d+ (%d+) ')
  if other then ends = math.min(ends or ms, tonumber(other)) end
  local left = math.floor((ends or ms) - ms) -- on Dragonfly a score is a float, and would be sent as one
  reply = {0, now, place, math.max(0, left), last, 2, who or '', redis.call('HGET', claims, who or '') or ''}
elseif cur then
  reply = {0, now, place, redis.call('PTTL', lock), last, 1, cur, ''}
else
  headrecord = head and redis.call('HGET', claims, head) or ''
  local ends = tonumber(string.match(headrecord, '^%a %d+ %d+ (%d+) ') or ms)
  reply = {0, now, place, math.max(0, ends - ms), last, 3, head or '', headrecord}
end
if crowded then reply[4] = 0 end
return reply
