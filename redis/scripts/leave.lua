-- leave.lua releases a key that a claim holds all of, while nobody waits and nobody has
-- had a notice. Mostly that is all there is to a release; whatever else may be, it does
-- nothing and release.lua has to be asked.
--
-- KEYS[1]  lock    see acquire.lua
-- KEYS[2]  claims  see acquire.lua
-- KEYS[3]  fence   only to shorten it, see release.lua
-- KEYS[4]  receipt optional, see release.lua
-- KEYS[5]  counter with the fence: the slot counter, see acquire.lua
--
-- If a key is left out, the later keys move up.
--
-- ARGV[1]  "claimID:token", as the lock has it
-- ARGV[2]  the number of the request, see release.lua
-- ARGV[3]  with the fence, its life in milliseconds. Otherwise the channel on which to say
--          that the key is free, if anybody may listen
--
-- Returns 1 if it is released, now or by an earlier copy of the request, else 0.

local call, lock = redis.call, KEYS[1]
local receipt, counter = KEYS[3], nil
if KEYS[5] then
  receipt, counter = KEYS[4], KEYS[5]
elseif KEYS[4] then
  receipt, counter = nil, KEYS[4]
end
if call('GET', lock) ~= ARGV[1] or call('EXISTS', KEYS[2]) > 0 then
  return receipt and call('GET', receipt) == ARGV[2] and 1 or 0
end
call('DEL', lock)
if receipt then call('SET', receipt, ARGV[2], 'PX', '10000') end
if counter then
  local f, high = call('GET', KEYS[3]), call('GET', counter)
  if f and high and string.sub(f, 1, 16) < high then call('PEXPIRE', KEYS[3], ARGV[3]) end -- as text: see take.lua
elseif ARGV[3] then
  local time = call('TIME')
  redis.pcall('PUBLISH', ARGV[3], time[1] .. string.sub('00000' .. time[2], -6))
end
return 1
