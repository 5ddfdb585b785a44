#!lua
-- recall.lua restores a key's last token on a Redlock node that has lost data. The client has read
-- that token from the other nodes. The script never lowers the fence.
--
-- KEYS[1]  lock    the lock itself, see acquire.lua
-- KEYS[2]  line    the queue of waiters, see acquire.lua
-- KEYS[3]  shares  the shared holders, see acquire.lua
-- KEYS[4]  claims  the records of waiters and shares, and the notices, see acquire.lua
-- KEYS[5]  fence   the last fencing token, see acquire.lua
--
-- ARGV[1]  token
-- ARGV[2]  the fence's TTL in milliseconds, if the script raises the fence
--
-- Returns {1, now}.

local fence = KEYS[5]
local time = redis.call('TIME')
local f = redis.call('GET', fence)
local last = f and string.match(f, '^(%d+):')
if f and not last then
  return redis.error_reply('BADFENCE the last token of the key is unreadable')
end
if not last or tonumber(last) < tonumber(ARGV[1]) then
  redis.call('SET', fence, ARGV[1] .. '::', 'PX', ARGV[2])
end
return {1, time[1] * 1000000 + time[2]}
