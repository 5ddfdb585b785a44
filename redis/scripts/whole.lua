-- whole.lua tells whether a server has all keys, or is one of several masters of a cluster. It
-- changes nothing, and needs no right that a lock does not need. A cluster refuses a script a
-- key that another master has, so it tries keys in many slots. It has no flags, because with
-- flags all keys must be in one slot.
--
-- KEYS[1]  fence  see acquire.lua. The other keys have its name, with a number in the hash tag
--
-- Returns 1 if the server has all keys, else 0.

local before, after = string.match(KEYS[1], '^(.-{)(.*)$')
for i = 1, 256 do
  local answer = redis.pcall('EXISTS', before .. i .. after)
  if type(answer) == 'table' then
    return string.find(answer.err or '', 'non local key', 1, true) and 0 or 1
  end
end
return 1
