-- whole.lua decides whether this server has the whole keyspace, or is one of several masters in a
-- cluster. It reads keys in many hash slots: a cluster node returns an error for a key that belongs
-- to another master. The script changes nothing, and needs no permissions beyond those for locking.
-- It has no shebang line with script flags, because a script with flags may access only one slot.
--
-- KEYS[1]  fence  the name of a lock's fence key, see acquire.lua. The script inserts numbers into
--                 the name's hash tag, to get keys in different slots
--
-- Returns 1 if the server has all keys, or else 0.

local before, after = string.match(KEYS[1], '^(.-{)(.*)$')
for i = 1, 256 do
  local answer = redis.pcall('EXISTS', before .. i .. after)
  if type(answer) == 'table' then
    return string.find(answer.err or '', 'non local key', 1, true) and 0 or 1
  end
end
return 1
