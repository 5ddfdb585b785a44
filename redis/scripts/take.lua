-- take.lua grants a key that is free, all of it. Mostly that is all there is to an acquire;
-- whatever else may be, it does nothing and acquire.lua has to be asked. It has few
-- arguments and no flags, since each argument takes a server as long as half a command,
-- and flags as long as a whole one.
--
-- KEYS[1]  lock    see acquire.lua
-- KEYS[2]  claims  see acquire.lua
-- KEYS[3]  fence   see acquire.lua
-- KEYS[4]  counter optional: the slot counter, see acquire.lua
--
-- ARGV[1]  claim ID
-- ARGV[2]  TTL in milliseconds, at most a tenth of a day
-- ARGV[3]  the sender's deadline in microseconds of this server's clock, 0 for none
-- ARGV[4]  optional: 4 if the server may evict keys, plus 16 to raise the slot counter
-- ARGV[5]  candidate token of 16 digits, if there is one, or 0
-- ARGV[6]  number of tokens wanted, if it is not one; without a candidate
--
-- Returns now, in microseconds, as text if it is granted: the token is that, or the candidate.
-- Otherwise 0.

local call, lock, fence, id = redis.call, KEYS[1], KEYS[3], ARGV[1]
if call('EXISTS', lock, KEYS[2]) > 0 then return 0 end
local mode = ARGV[4]
local evicts, raises = mode == '4' or mode == '20', mode == '16' or mode == '20'
if evicts and not string.find(call('INFO', 'stats'), '\nevicted_keys:0\r', 1, true) then return 0 end
local time, f = call('TIME'), call('GET', fence)

-- Times and tokens stay text, since to make a number of one or one of a number takes half
-- a command. They compare alike if they have as many digits: 16, the most that a token
-- can have, unless the clock stands before 2001. One of fewer digits is less, whatever
-- the comparison says.
local micro = time[2] .. '' -- Dragonfly gives a number
local now = time[1] .. (#micro == 6 and micro or string.sub('00000' .. micro, -6))
if #now ~= 16 or ARGV[3] ~= '0' and now > ARGV[3] then return 0 end
local token = now
if ARGV[5] and ARGV[5] ~= '0' then
  token = ARGV[5]
  local ahead = token - now
  if ahead > 1000000 or not f and ahead <= -1000000 then return 0 end
end
-- The last token begins the fence.
if f and (f > token or string.find(f, id, 1, true)) then return 0 end
local last = ARGV[6] and string.format('%.0f', now + ARGV[6] - 1) or token
if KEYS[4] and (raises or not f) then
  local high = call('GET', KEYS[4])
  if high and (high > now or token ~= now) then return 0 end
  if raises then
    local new = ARGV[6] and tonumber(ARGV[6]) <= 16 and last or now
    call('SET', KEYS[4], new .. (high and string.sub(high, 17) or '::' .. now), 'PX', '86400000')
  end
end
call('SET', fence, last .. '::' .. id, 'PX', '86400000')
call('SET', lock, id .. ':' .. token, 'PX', ARGV[2])
return now
