-- Defines shortened, which returns the value of a lock as clients see it. Another program's value may
-- have megabytes, so a long one is cut. Its digest still tells it from every other value.

local function shortened(value)
  if #value <= 4096 then return value end
  return string.sub(value, 1, 1024) .. '... (' .. #value .. ' bytes, SHA-1 ' .. redis.sha1hex(value) .. ')'
end
