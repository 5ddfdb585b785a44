-- leave.lua releases a key that a claim holds all of, while nobody waits and nobody has
-- had a notice. Mostly that is all there is to a release; whatever else may be, it does
-- nothing and release.lua has to be asked.
--
-- KEYS[1]  lock    see acquire.lua
-- KEYS[2]  claims  see acquire.lua
-- KEYS[3]  receipt optional, see release.lua
--
-- ARGV[1]  "claimID:token", as the lock has it
-- ARGV[2]  the number of the request, see release.lua
-- ARGV[3]  the channel on which to say that the key is free, if anybody may listen
--
-- Returns 1 if it is released, now or by an earlier copy of the request, else 0.

local call, lock = redis.call, KEYS[1]
if call('GET', lock) ~= ARGV[1] or call('EXISTS', KEYS[2]) > 0 then
  return KEYS[3] and call('GET', KEYS[3]) == ARGV[2] and 1 or 0
end
call('DEL', lock)
if KEYS[3] then call('SET', KEYS[3], ARGV[2], 'PX', '10000') end
if ARGV[3] then
  local time = call('TIME')
  redis.pcall('PUBLISH', ARGV[3], time[1] .. string.sub('00000' .. time[2], -6))
end
return 1
