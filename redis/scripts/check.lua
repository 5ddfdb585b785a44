#!lua
-- check.lua finds out which of the other scripts' commands fail for this user on this server. It
-- runs each command on scratch keys, and leaves no key behind.
--
-- KEYS[1]  lock    the lock itself, see acquire.lua
-- KEYS[2]  line    the queue of waiters, see acquire.lua
-- KEYS[3]  shares  the shared holders, see acquire.lua
-- KEYS[4]  claims  the records of waiters and shares, and the notices, see acquire.lua
-- KEYS[5]  fence   the last fencing token, see acquire.lua
--
-- ARGV[1]  the wake channel, see acquire.lua
-- ARGV[2]  the command that publishes on it: PUBLISH or SPUBLISH
--
-- Returns {command, error, ...} for the commands that failed.

local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local failed, named = {}, {}

local function try(command, ...)
  local v = redis.pcall(command, ...)
  if type(v) == 'table' and v.err and not named[command] then
    named[command] = true
    failed[#failed + 1] = string.lower(command)
    failed[#failed + 1] = v.err
  end
end

-- The first write is a SET, so that a server that is out of memory is detected. Redis 6 checks its
-- memory limit only at a script's first write, and never for DEL.
try('TIME')
try('SET', lock, 'x', 'PX', '1000')

-- Try ZREM before ZADD, and HDEL before HSET. If the command that removes an entry is denied, don't
-- add the entry, because its scratch key has no TTL and would stay forever.
try('DEL', lock)
for _, key in ipairs({lock, fence}) do
  try('SET', key, 'x', 'PX', '1000')
  try('GET', key)
  try('EXISTS', key)
  try('PTTL', key)
  try('PEXPIRE', key, '1000')
  try('PEXPIREAT', key, '1')
  try('DEL', key)
end
for _, key in ipairs({line, shares}) do
  try('ZREM', key, 'x')
  if not named.ZREM then try('ZADD', key, '1', 'x') end
  try('ZRANGE', key, '0', '0')
  try('ZREVRANGE', key, '0', '0')
  try('ZRANGEBYSCORE', key, '-inf', '1')
  try('ZRANK', key, 'x')
  try('ZSCORE', key, 'x')
  try('ZCARD', key)
  try('ZCOUNT', key, '-inf', '1')
  try('ZREM', key, 'x')
end
try('HDEL', claims, 'x')
if not named.HDEL then try('HSET', claims, 'x', 'x') end
try('HGET', claims, 'x')
try('HDEL', claims, 'x')
try(ARGV[2], ARGV[1], '')
return failed
