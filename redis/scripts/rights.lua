#!lua flags=no-writes
-- rights.lua tells the time, and which commands the user may not run though a claim takes
-- them sooner or later. It runs none of them. A client asks once, before its first claim:
-- a lock that can't be renewed must not be granted.
--
-- KEYS[1]  lock    see acquire.lua
-- KEYS[2]  line    see acquire.lua
-- KEYS[3]  shares  see acquire.lua
-- KEYS[4]  claims  see acquire.lua
-- KEYS[5]  fence   see acquire.lua
--
-- Returns {now, command, ...}, with 1 after now if the server may evict keys.

local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local time = redis.call('TIME')
local reply = {time[1] * 1000000 + time[2]}
local may = redis.acl_check_cmd or function() return true end -- not every server of this kind has it
local asked, informs = pcall(may, 'INFO', 'memory')
local memory = asked and informs and redis.pcall('INFO', 'memory')
local policy = type(memory) == 'string' and string.match(memory, 'maxmemory_policy:(%S+)')
if policy and policy ~= 'noeviction' then reply[2] = 1 end
for _, words in ipairs({
  {'GET', lock}, {'SET', lock, 'x'}, {'EXISTS', lock}, {'DEL', lock},
  {'PTTL', lock}, {'PEXPIRE', lock, '1'}, {'PEXPIREAT', lock, '1'},
  {'HGET', claims, 'x'}, {'HSET', claims, 'x', 'x'}, {'HDEL', claims, 'x'},
  {'ZADD', line, '1', 'x'}, {'ZREM', line, 'x'}, {'ZRANK', line, 'x'}, {'ZSCORE', shares, 'x'},
  {'ZRANGE', line, '0', '0'}, {'ZREVRANGE', shares, '0', '0'}, {'ZRANGEBYSCORE', shares, '0', '0'},
  {'SET', fence, 'x'},
}) do
  local known, allowed = pcall(may, unpack(words))
  if not (known and allowed) then reply[#reply + 1] = string.lower(words[1]) end
end
return reply
