-- This is the body of rights.lua, which describes KEYS, ARGV and the reply. greet.lua includes it too.
--
-- Always returns.

local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local time = redis.pcall('TIME')
if not (time and time[1]) then
  return redis.error_reply('NOTIME ' .. tostring(time and time.err))
end
local reply = {time[1] * 1000000 + time[2]}

-- may reports whether the user may run a command. Redis 6 has no acl_check_cmd, so there it runs
-- the command. That is harmless, because each write below has an invalid argument, or names
-- something that never exists.
--
-- On Redis 6, DEL is tried on a key that never exists. That key is not declared in KEYS, because an
-- ACL that does not cover it would make the server reject the whole script. The outer pcall is for
-- Kvrocks with lua-strict-key-accessing, where even redis.pcall raises an error for an undeclared
-- key. Since a permitted command can fail too, a command counts as denied only if the error's text
-- says so.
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
if ARGV[1] then reply[#reply + 1] = {lock} end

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
