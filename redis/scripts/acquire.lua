#!lua
-- acquire.lua decides whether a claim (a lock request) is granted, and with which fencing token. A
-- new claim is granted if the holders and the waiters ahead of it leave room for it. Otherwise it
-- may join the queue. The script has two more modes: a downgrade reduces a holder's weight, and a
-- rejoin restores a held Redlock lock on a node that lacks it.
--
-- take.lua is the fast path for an uncontended key. Both scripts implement these rules, so change
-- them together:
--   - rejecting a request that arrives after its deadline
--   - granting nothing if the server may have evicted a lock
--   - choosing the token, and updating the slot counter
--   - never granting the last holder's claim ID again
--   - the formats and TTLs of the lock and fence keys
--
-- Clients may configure a quarantine: a server that may have lost data, for example in a restart,
-- then grants nothing until all the locks that it may have lost have expired. On a cluster, the
-- setting only makes tokens jump ahead.
--
-- KEYS[1]  lock    string: "claimID:token" of the exclusive holder, followed by ":kept" if it was
--                  released with a minimum hold; or "#shares" while shares are held
-- KEYS[2]  line    sorted set: the queue of waiters, by arrival time in microseconds
-- KEYS[3]  shares  sorted set: the claims that hold a share, by expiry in milliseconds
-- KEYS[4]  claims  hash, with these fields:
--                    claimID           the record of a waiter or share (see below)
--                    "#w"              the total weight of all shares
--                    "#g"              a cache of the waiters that fit together: see prelude.lua
--                    "!claimID", "#n"  notices to holders, and their index: see revoke.lua
--                    "#f"              data for computing a holder's TTL: see release.lua
-- KEYS[5]  fence   string: "token:incarnation:claimID", the last token issued and its claim. The
--                  incarnation identifies the server process that issued the token: it is the first
--                  8 characters of the server's run ID. It is empty if no quarantine is configured,
--                  or if recall.lua restored the token
-- KEYS[6]  marker  string: the state of the quarantine (see below). It is passed only if a
--                  quarantine is configured, and never on a cluster
--
-- One more key may follow: the slot counter, which all locks with the same prefix and hash slot
-- share. A release may let a lock's fence key expire early, to save memory. The lock's next token
-- must then exceed the counter, so its tokens still increase. The counter's value is
-- "high:incarnation:born". high is a token of 16 digits that never decreases, and born is the time
-- of the grant that created the counter, in microseconds.
--
-- A record is "state weight capacity expiry ttl token block channel label", with times in
-- milliseconds. The state is w for a waiter, c for a waiter that was woken ("called"), h for a held
-- share, and k for a share that was released with a minimum hold.
--
-- ARGV[1]  claim ID
-- ARGV[2]  TTL in milliseconds
-- ARGV[3]  weight
-- ARGV[4]  capacity; equal to the weight for an exclusive claim
-- ARGV[5]  the client's deadline in microseconds on this server's clock, or 0 for none
-- ARGV[6]  the mode: 0 to try, 1 to queue if there is no room, 2 to downgrade, 3 to rejoin; plus 4
--          if the server may evict keys; plus 8 if clients may undo a grant; plus 16 to raise the
--          slot counter
-- ARGV[7]  the number of tokens to reserve (the block)
-- ARGV[8]  the candidate, a token that the client proposes, or 0 for none. For a rejoin: the floor,
--          a lower bound for later tokens that the holder has stored on a majority of the nodes
-- ARGV[9]  the channel on which to wake this claim. On Redis Cluster it contains {}, which stands
--          for the hash tag of the keys. For a rejoin: the token to restore in the lock key
-- ARGV[10] the client's label, which names its process
-- ARGV[11] with a quarantine: the longest allowed TTL, in milliseconds
-- ARGV[12] with a quarantine: how much longer than that TTL the quarantine lasts, in milliseconds
-- ARGV[13] with a quarantine: any other settings that must be the same in all clients
--
-- Returns one of
--   {1, now, token, block, notice...}               granted
--   {1, now, token, block, weight, notice...}       the claim already holds a share of that weight
--   {0, now, place, left, last, kind, id, record}   not granted; kind says what blocks it: 1 an
--       exclusive holder (id is the value of lock), 2 a share, or 3 a waiter
--   {-1, now, reason, notice...}                    the claim was granted, but no longer holds
--   {-2, now}                                       the request arrived after its deadline
--   {-3, now, left}                                 the server is in quarantine
--   {-4, now, settings}                             other clients have other quarantine settings
-- now is the server's time in microseconds, place the position in the queue, and last the last
-- token. left is the remaining time in milliseconds, or -1 for no expiry. A notice has four values:
-- its kind (a for a release request, f for a forced release), its time in microseconds, its sender
-- and its reason.
--
-- The marker's value is "run until floor written length settings", with times in microseconds:
--   run       the run ID of the server that wrote the marker
--   until     when the quarantine ends
--   floor     a lower bound for tokens
--   written   when the marker was written
--   length    how long the quarantine lasts
--   settings  the last three arguments of this script
-- The marker expires after 90 days. A server without a marker begins a quarantine, because it may
-- have lost all its data.

local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local counter = KEYS[6] and string.find(KEYS[#KEYS], '^pawl%.fence:') and table.remove(KEYS)
local id, ttl = ARGV[1], ARGV[2]
local exclusive = ARGV[3] == ARGV[4]
local queue, downgrade, evicts = ARGV[6] % 4 == 1, ARGV[6] % 4 == 2, ARGV[6] % 8 >= 4
local rejoin = ARGV[6] % 4 == 3
local call, format = redis.call, string.format

local time = call('TIME')
local now = time[1] * 1000000 + time[2]
-- A delayed request can arrive after its client has given up and withdrawn the claim. Granting it
-- would block the key for a TTL, with no holder.
if ARGV[5] ~= '0' and now > tonumber(ARGV[5]) then
  return {-2, now}
end

-- Check the quarantine. After a restart or failover, the server may have lost locks that are still
-- in use, and its fence keys may have old tokens. The marker key can survive such a loss, because
-- snapshots and replicas contain it too. A quarantine therefore begins whenever the marker does not
-- have this server's run ID. The marker is updated whether or not this claim is granted.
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
      length = math.max(length, tonumber(long or 0)) -- earlier clients may have had longer TTLs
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

-- Choose the token for a new grant:
--   - By default it is the last token plus one, or the server's time if that is greater, so tokens
--     keep increasing even if the fence key is lost.
--   - The client may propose a token, the candidate. A candidate more than a second ahead of the
--     server's time is ignored, so that a client with a wrong clock can't exhaust the tokens.
--   - A fence key from before a restart or failover (another incarnation) may lack the latest
--     grants. The token then skips 2^20 values, about a second in microseconds.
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

-- If the fence key is gone, the slot counter stands in for the last token, and the new token must
-- exceed it.
--
-- If the request asks to raise the counter, its new value is the server's time or its old value plus
-- one, whichever is greater. If the grant reserves a block of at most 16 tokens, the counter also
-- skips the rest of that block. It ignores candidates, token floors and larger blocks, because one
-- lock could otherwise push the tokens of all locks in its hash slot far ahead.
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
local spent = token > 9007199254740992 - 65536 -- Lua's numbers are exact only up to 2^53
local text = format('%.0f', token)
local newfence = (block == 1 and text or format('%.0f', token + block - 1)) .. ':' .. inc .. ':' .. id
local fencettl = '86400000'
if ttl * 10 > 86400000 then fencettl = format('%.0f', ttl * 10) end

-- The uncontended case: the key has no holder, waiter or notice.
if exclusive and not rejoin and not downgrade and not cur and lastid ~= id and not spent and call('EXISTS', claims) == 0 then
  if newcounter then call('SET', counter, newcounter, 'PX', counterttl) end
  call('SET', fence, newfence, 'PX', fencettl)
  call('SET', lock, id .. ':' .. text, 'PX', ttl)
  return {1, now, token, block}
end

ttl = tonumber(ttl)
local weight, capacity = tonumber(ARGV[3]), tonumber(ARGV[4])

-- prelude.lua is put in here.

-- A rejoin restores a Redlock holder's lock on this node. It must fail if another client has since
-- acquired the lock. The holder has stored a lower bound for later tokens (floor) on a majority of
-- the nodes, so any later holder has left a greater token on a majority. Reject the rejoin if this
-- node's last token has reached floor. The node may have lost that token, so also reject it if the
-- quarantine marker's lower bound for tokens (least) has reached floor.
--
-- A rejoin leaves the fence key's incarnation unchanged. If the node has restarted from an old
-- snapshot, the next grant then still notices that, and skips the tokens that the snapshot may
-- lack.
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

-- share stores this claim as a held share, and makes the keys last at least until it expires.
local function share(w, c, token, block)
  lasting(ttl + 1000, 'HSET', claims, id, record('h', w, c, token, block))
  lasting(ttl + 1000, 'ZADD', shares, int(up + ttl), id)
  local longest = redis.call('ZREVRANGE', shares, 0, 0, 'WITHSCORES')[2]
  -- PEXPIREAT sets the exact expiry, because SET has no PXAT option before Redis 6.2.
  redis.call('SET', lock, '#shares', 'PX', int(longest - ms))
  redis.call('PEXPIREAT', lock, int(tonumber(longest)))
  cur = '#shares'
  if units > 0 then redis.call('HSET', claims, '#w', int(units)) end
end

-- repeated restarts the fence key's TTL when a holder sends its acquire again. If clients may undo
-- grants, it also prevents this race:
--   1. One copy of a request is granted, but too few replicas acknowledge the grant.
--   2. A second copy finds that grant, and its caller begins to work.
--   3. The sender of the first copy undoes the grant, which would free a lock that is in use.
-- In step 2, repeated therefore increments the token in the fence key. In step 3, release.lua sees
-- that the token has changed, and undoes nothing.
local function repeated()
  if ARGV[6] % 16 >= 8 and lastid == id then
    redis.call('SET', fence, int(last + 1) .. ':' .. lastinc .. ':' .. id, 'PX', fencettl)
  else
    redis.call('PEXPIRE', fence, fencettl)
  end
end

-- The claim is already the exclusive holder. A retry gets the same grant with a new TTL, and a
-- downgrade turns the grant into a share.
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

-- Check whether the claim is already waiting, or holds a share. If it holds a share, a retry gets
-- the same grant with a new TTL, and a downgrade reduces the share's weight. If it was waiting but
-- has expired, it loses its place in the queue.
local own = redis.call('HGET', claims, id)
local state, w, c, expiry, _, held, tokens = string.match(own or '',
  '^(%a) (%d+) (%d+) (%d+) (%d+) (%d+) (%d+) (%S+) (.*)$')
local waits = false
if state and tonumber(expiry) > ms then
  if state == 'w' or state == 'c' then
    waits = true
    local resized = w ~= ARGV[3] or c ~= ARGV[4]
    if resized and not downgrade then -- the group must not count this waiter with its old size
      own = record(state, weight, capacity, 0, 0)
      redis.call('HSET', claims, id, own)
      redis.call('HDEL', claims, '#g')
    end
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
-- If this ID was granted before, its lock has expired, or was released or force-released. A late
-- duplicate of its request must not revive that lock.
if not waits then
  local n = notice(id)
  if lastid == id or n and n[1] == 'f' then return lost() end
end
if spent then return redis.error_reply('FENCEOVERFLOW the tokens of the key have run out') end

-- Remove expired shares. If the lock key's value is not "#shares", all shares count as expired. One
-- call removes at most 128, so that it does not block the server. crowded is true if more expired
-- entries may remain: the script then grants nothing, and tells the client to retry immediately.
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

-- Remove expired waiters from the head of the queue, again at most 128 in one call.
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

-- If the loop above removed a waiter that was woken but never retried, silent is the label of that
-- waiter's process, which may have crashed. Wake the process's other waiters now, which gives them
-- all the same second to retry. Live waiters keep their places, and dead ones delay the queue by
-- one second in total, instead of one second each.
--
-- If this request comes from that same process, the process was only slow or has restarted. In that
-- case, wake only its waiters that are ahead of this claim.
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

-- Grant the claim if the holders leave room, and it delays no waiter ahead of it. That is true for
-- the head of the queue, for a member of the group (see prelude.lua), and for a new claim that fits
-- beside the group, if nobody waits behind that.
local room = not crowded and fits(weight, capacity)
local turn = not head or head == id
local followsgroup = false -- this is a new claim, and all waiters are members of the group
if room and head and leavesroom(weight, capacity) then
  local group, behind = growgroup()
  if waits then
    turn = leavegroup(group, weight, capacity) or turn
  elseif not behind then
    turn, followsgroup = fitsbeside(group, weight, capacity), true
  end
end
if room and turn then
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

-- The claim is not granted. In queue mode it joins the queue, or restarts its TTL if it is already
-- queued. In try mode it is removed from the queue, if an earlier request put it there.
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

-- If a holder or waiter has expired, the first waiter may now be able to acquire, so wake it. Skip
-- this if an exclusive holder blocks all waiters anyway, unless expired entries may remain.
if crowded or not cur or cur == '#shares' then wake(false) end

-- The reply names what blocks the claim. A client polls more often if that is a waiter, because only
-- a request removes dead waiters. While shares are held, the reply therefore names the head of the
-- queue in these cases:
--   - The head was woken over 300 ms ago.
--   - This claim has just joined directly behind the group, and so has missed the message "next".
--   - This request has removed a dead waiter, and is blocked only by waiters, which may be dead too.
local retryby = string.match(headrecord or '', '^c %d+ %d+ (%d+) ')
local overdue = retryby and retryby - ms < 700
local followsdead = silent and room
local watcheshead = queue and head ~= id and (overdue or followsgroup or followsdead)
local reply
if cur == '#shares' and not watcheshead then
  -- Report the time until the next expiry, either of a share or of the waiter at the head.
  local who, ends = unpack(redis.call('ZRANGE', shares, 0, 0, 'WITHSCORES'))
  local other = head ~= id and string.match(headrecord or '', '^%a %d+ %d+ (%d+) ')
  if other then ends = math.min(ends or ms, tonumber(other)) end
  local left = math.floor((ends or ms) - ms) -- without math.floor, Dragonfly would reply with a float
  reply = {0, now, place, math.max(0, left), last, 2, who or '', redis.call('HGET', claims, who or '') or ''}
elseif cur and cur ~= '#shares' then
  reply = {0, now, place, redis.call('PTTL', lock), last, 1, cur, ''}
else
  headrecord = head and redis.call('HGET', claims, head) or ''
  local ends = tonumber(string.match(headrecord, '^%a %d+ %d+ (%d+) ') or ms)
  reply = {0, now, place, math.max(0, ends - ms), last, 3, head or '', headrecord}
end
if crowded then reply[4] = 0 end
return reply
