#!lua flags=allow-oom
-- left.lua tells a client what a new master has kept of one lease: see greet.lua. It changes nothing,
-- but lacks the flag no-writes, because a replica's answer would prove nothing.
--
-- KEYS[1]  lock    see acquire.lua. To learn only which master has a key, pass any key that is no lock
-- KEYS[2]  shares  see acquire.lua. Optional, as are the arguments
--
-- ARGV[1]  claim ID
-- ARGV[2]  token
--
-- Returns {id, left}: the master's ID or "", and the lease's remaining milliseconds, 0 if it is gone.

include 'roll/identity.lua' -- may return an error
local value, left = ARGV[1] and redis.pcall('GET', KEYS[1]), 0
if value == '#shares' then
  left = (redis.call('ZSCORE', KEYS[2], ARGV[1]) or 0) - now / 1000
elseif value and value == ARGV[1] .. ':' .. ARGV[2] then
  left = redis.call('PTTL', KEYS[1])
end
return {id or '', math.floor(math.max(0, left))}
