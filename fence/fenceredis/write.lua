-- write.lua decides whether a fencing token is stale. If it is not, the script records the token
-- and runs the caller's commands. A script is atomic, so no newer holder can write between the
-- check and the commands.
--
-- KEYS[1]  mark      a hash with three fields: lock is the lock's name, and exclusive and shared
--                    are the highest tokens accepted from each kind of holder
-- KEYS[2]  ...       the keys of the commands
--
-- ARGV[1]  the lock's name
-- ARGV[2]  the token's mode: x for an exclusive holder, or s for a share
-- ARGV[3]  the token's number, in decimal
-- ARGV[4]  ...       the commands, each as its word count followed by its words
--
-- Returns "done" and the reply of each command. These replies mean that nothing was changed:
--   - "stale", with the mode and number of the higher token
--   - "other", with the name of another lock that guards this resource
--   - "evicts", with the maxmemory-policy that may have evicted the mark
-- If a command fails, the script returns its error. The token stays recorded, the earlier commands
-- are not rolled back, and the later ones don't run.

local mark = KEYS[1]
local lock, mode, number = ARGV[1], ARGV[2], ARGV[3]

-- less compares two tokens. They are below 2^53, so Lua represents them exactly.
local function less(a, b)
  return tonumber(a) < tonumber(b)
end

local seen = redis.call('HMGET', mark, 'lock', 'exclusive', 'shared')
local exclusive, shared = seen[2] or '0', seen[3] or '0'

-- If the mark key is missing, there is no earlier token to compare with, and even a stale token
-- would pass. The write is therefore rejected if the server may have evicted that key. If the user
-- may not run INFO, info returns "", and this check is skipped.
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
-- Any token is stale once a later exclusive holder has written. A write by a later shared holder
-- makes only exclusive tokens stale, because several shared holders can hold the lock together.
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
