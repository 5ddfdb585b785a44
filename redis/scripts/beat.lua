#!lua flags=allow-oom
-- beat.lua is the heartbeat of a client on the roll: see greet.lua. Wherever a beat survives, so does
-- all that the client wrote before it. That is true only on the master that it has checked in with.
--
-- KEYS[1]  marker  see greet.lua. It only routes the script through a proxy
-- KEYS[2]  roll    see greet.lua
--
-- ARGV[1]  the client's ticket
-- ARGV[2]  its name on the roll
-- ARGV[3]  the time of its last greeting or beat, in microseconds
--
-- Returns the time of this beat. It returns 0 if the client must greet: this is another master, the
-- client is absent, or its last write is gone.

local tickets, seen, unknownmaster = ARGV[1], tonumber(ARGV[3]), nil
include 'roll/ticket.lua'
if unknownmaster or tonumber(redis.call('ZSCORE', KEYS[2], ARGV[2]) or 0) < seen then return 0 end

local time = redis.call('TIME')
local now = math.max(time[1] * 1000000 + time[2], seen + 1)
redis.call('ZADD', KEYS[2], string.format('%.0f', now), ARGV[2])
return now
