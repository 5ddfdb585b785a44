-- write.lua checks a fencing token, remembers it, and runs the commands of a
-- write: all in one step.
--
-- KEYS[1]  mark      a hash with three fields. lock is the name of the lock. exclusive is
--                    the highest number of an exclusive holder, and shared that of a
--                    shared holder.
-- KEYS[2]  ...       the keys of the commands
--
-- ARGV[1]  name of the lock
-- ARGV[2]  x, or s for a share
-- ARGV[3]  number of the token, in decimal
-- ARGV[4]  ...       the commands, each as the number of its words and the words
--
-- Returns "done" and the reply of each command; or, having changed nothing, "stale"
-- with the mode and number of the highest token; or "other" with the name of the
-- lock; or "evicts" with the maxmemory-policy that may have dropped the mark.
-- If a command fails its error is returned: the token is remembered, those
-- before it have been run, and those after it have not.

local mark = KEYS[1]
local lock, mode, number = ARGV[1], ARGV[2], ARGV[3]

-- less compares numbers below 2^53, which a double keeps exactly.
local function less(a, b)
  return tonumber(a) < tonumber(b)
end

local seen = redis.call('HMGET', mark, 'lock', 'exclusive', 'shared')
local exclusive, shared = seen[2] or '0', seen[3] or '0'

-- Without a mark any token passes. So the mark must not be missing because it was evicted.
local function info(section)
  local known, allowed = pcall(redis.acl_check_cmd or function() return true end, 'INFO', section)
  local text = known and allowed and redis.pcall('INFO', section)
  return type(text) == 'string' and text or ''
end
if not seen[1] and string.find(info('stats'), '\nevicted_keys:[1-9]') then
  local policy = string.match(info('memory'), '\nmaxmemory_policy:(allkeys%S*)')
  if policy then return {'evicts', policy} end
end

if seen[1] and seen[1] ~= lock then
  return {'other', seen[1]}
end
if less(number, exclusive) then
  return {'stale', 'x', exclusive}
end
if mode == 'x' and less(number, shared) then
  return {'stale', 's', shared}
end
if mode == 'x' and less(exclusive, number) then
  redis.call('HSET', mark, 'lock', lock, 'exclusive', number, 'shared', shared)
elseif mode == 's' and less(shared, number) then
  redis.call('HSET', mark, 'lock', lock, 'exclusive', exclusive, 'shared', number)
end

local replies = {'done'}
local at = 4
while at <= #ARGV do
  local last = at + tonumber(ARGV[at])
  replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, last))
  at = last + 1
end
return replies
