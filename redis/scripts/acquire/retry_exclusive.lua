-- The claim is already the exclusive holder. A retry gets the same grant with a new TTL, and a
-- downgrade turns the grant into a share.
--
-- Always returns GRANTED or LOST. A downgrade sets:
--   - units  the total weight of all shares

if kept ~= '' then return lost() end -- it was released with a minimum hold
local owntoken = tonumber(heldtoken)
local ownblock = 1 -- only the fence key shows how many tokens the grant has reserved
if lastid == id then ownblock = math.max(1, math.min(block, lasttoken - owntoken + 1)) end
noteretry()
local shrinks = downgrade and not exclusive
if shrinks then
  units = weight
  saveshare(weight, capacity, owntoken, ownblock)
else
  call('PEXPIRE', lock, ttltext)
end
local reply = withnotice({GRANTED, now, owntoken, ownblock}, notice(id))
if shrinks then wake(true) end
return reply
