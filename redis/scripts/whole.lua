-- whole.lua decides whether this server has all keys, or is one of several masters in a cluster. A
-- cluster node rejects a script's access to another master's key, so the script reads keys in many
-- hash slots. It changes nothing, and needs only the permissions of a lock. It has no flags,
-- because a script with flags may access only one slot.
--
-- KEYS[1]  fence  see acquire.lua. The script reads this name with different numbers in its hash
--                 tag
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
