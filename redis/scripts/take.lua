-- take.lua grants an exclusive claim if the key has no holder, waiter or notice. This is the fast
-- path. In any other case it changes nothing, and the client then runs acquire.lua.
--
-- Both scripts implement these rules, so change them together: the deadline, the eviction check,
-- the choice of token, the slot counter, never granting the last holder's ID again, and the formats
-- and TTLs of lock and fence.
--
-- This script has few arguments and no flags, because an argument costs the server half as much as
-- a command, and flags as much as a whole one.
--
-- KEYS[1]  lock    see acquire.lua
-- KEYS[2]  claims  see acquire.lua
-- KEYS[3]  fence   see acquire.lua
-- KEYS[4]  counter optional: the slot counter, see acquire.lua
--
-- ARGV[1]  claim ID
-- ARGV[2]  TTL in milliseconds, at most a tenth of a day
-- ARGV[3]  the client's deadline in microseconds on this server's clock, or 0 for none
-- ARGV[4]  optional: 4 if the server may evict keys, plus 16 to raise the slot counter
-- ARGV[5]  optional: the candidate token, which must have 16 digits, or 0 for none
-- ARGV[6]  optional: the number of tokens to reserve, by default 1. Not allowed with a candidate
--
-- Returns the server's time in microseconds, as a string, if the claim is granted. The token is the
-- candidate, or else that time. Otherwise it returns 0.

local call, lock, fence, id = redis.call, KEYS[1], KEYS[3], ARGV[1]
if call('EXISTS', lock, KEYS[2]) > 0 then return 0 end
local mode = ARGV[4]
local evicts, raises = mode == '4' or mode == '20', mode == '16' or mode == '20'
if evicts and not string.find(call('INFO', 'stats'), '\nevicted_keys:0\r', 1, true) then return 0 end
local time, f = call('TIME'), call('GET', fence)

-- Times and tokens are compared as strings, because each conversion costs half a command. That is
-- exact if both have 16 digits, as every time since 2001 has. No token is longer. A shorter stored
-- token is always the lower one, so a wrong comparison only causes a fallback.
local micro = time[2] .. '' -- Dragonfly gives a number
local now = time[1] .. (#micro == 6 and micro or string.sub('00000' .. micro, -6))
if #now ~= 16 or ARGV[3] ~= '0' and now > ARGV[3] then return 0 end
local token = now
if ARGV[5] and ARGV[5] ~= '0' then
  token = ARGV[5]
  local ahead = token - now
  if ahead > 1000000 or not f and ahead <= -1000000 then return 0 end
end
-- The fence begins with the last token, which the new one must exceed. If the fence has our ID,
-- this may be a late duplicate of a request whose lock has since been released.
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
