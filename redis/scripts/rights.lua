#!lua flags=no-writes,allow-oom
-- rights.lua tells the time, and which commands the user may not run though a claim takes
-- them sooner or later. It changes nothing. A client asks before its first claim, and again
-- before a claim if a minute has passed: a lock that can't be renewed must not be granted.
-- It has the flag of renew.lua, so that a server which refuses that flag does so now.
--
-- KEYS[1]  lock    see acquire.lua
-- KEYS[2]  line    see acquire.lua
-- KEYS[3]  shares  see acquire.lua
-- KEYS[4]  claims  see acquire.lua
-- KEYS[5]  fence   see acquire.lua
--
-- Returns {now, command, ...}, with 1 after now if the server may evict keys. A replica
-- that takes writes is an error.

local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local time = redis.pcall('TIME')
if not (time and time[1]) then
  return redis.error_reply('NOTIME ' .. tostring(time and time.err))
end
local reply = {time[1] * 1000000 + time[2]}

-- Redis 6 can't be asked, so there the command is tried. Each write below has an argument
-- that is invalid, or names something that never exists. The key for DEL is not in KEYS, because
-- a narrow ACL would refuse the script. Kvrocks with lua-strict-key-accessing raises an error for
-- that key, even in redis.pcall. So only the words of an error tell that a right is missing.
local may = redis.acl_check_cmd or function(...)
  local returned, answer = pcall(redis.pcall, ...)
  local err = type(answer) == 'table' and answer.err or returned and '' or tostring(answer)
  return not (string.find(err, 'The user executing') or string.find(err, 'Unknown Redis command') or
    string.find(err, 'not allowed from script'))
end

local function info(section)
  local known, allowed = pcall(may, 'INFO', section)
  local text = known and allowed and select(2, pcall(redis.pcall, 'INFO', section))
  return type(text) == 'string' and text or ''
end

if string.find(info('replication'), '\nslave_read_only:0') then
  return redis.error_reply('READONLY the server is a replica with replica-read-only no, and its master ' ..
    'would not know the locks that it grants: connect to the master')
end
local policy = string.match(info('memory'), 'maxmemory_policy:(%S+)')
if policy and policy ~= 'noeviction' then reply[2] = 1 end

for _, words in ipairs({
  {'GET', lock}, {'SET', lock, 'x', 'PX', 'x'}, {'EXISTS', lock}, {'DEL', redis.acl_check_cmd and lock or fence .. '}'},
  {'PTTL', lock}, {'PEXPIRE', lock, 'x'}, {'PEXPIREAT', lock, 'x'},
  {'HGET', claims, 'x'}, {'HSET', claims, 'x', 'x', 'x'}, {'HDEL', claims, 'x'},
  {'ZADD', line, 'x', 'x'}, {'ZREM', line, 'x'}, {'ZRANK', line, 'x'}, {'ZSCORE', shares, 'x'},
  {'ZRANGE', line, '0', '0'}, {'ZREVRANGE', shares, '0', '0'}, {'ZRANGEBYSCORE', shares, '0', '0'},
  {'SET', fence, 'x', 'PX', 'x'},
}) do
  local known, allowed = pcall(may, unpack(words))
  if not (known and allowed) then reply[#reply + 1] = string.lower(words[1]) end
end
return reply
