-- Name the keys, the arguments and the reply codes, which the header of acquire.lua describes.

local GRANTED, BLOCKED, TOO_LATE, QUARANTINED, UNKNOWN_MASTER = 1, 0, -2, -3, -5
local call, format = redis.call, string.format

-- Both the marker and the slot counter are optional, so the counter is recognized by its name.
local lock, line, shares, claims, fence = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local counter = KEYS[6] and string.find(KEYS[#KEYS], '^pawl%.fence:') and table.remove(KEYS)
local marker = KEYS[6]

local id, ttltext, deadline = ARGV[1], ARGV[2], ARGV[5]
local ttl, weight, capacity = tonumber(ttltext), tonumber(ARGV[3]), tonumber(ARGV[4])
local block, candidate, channel, label = tonumber(ARGV[7]), ARGV[8], ARGV[9], ARGV[10]
local tickets, maxttl, slack, othersettings = ARGV[11], ARGV[12], ARGV[13], ARGV[14]
local exclusive, hasquarantine = weight == capacity, maxttl ~= nil

-- The mode's two lowest bits are the action, and the others are flags. Lua 5.1 has no bit operators.
local MAY_EVICT, MAY_UNDO, RAISE_COUNTER, WAS_QUEUED = 4, 8, 16, 32
local mode = tonumber(ARGV[6])
local action = mode % 4
local queue, downgrade, rejoin = action == 1, action == 2, action == 3
local mayevict = mode % (2 * MAY_EVICT) >= MAY_EVICT
local mayundo = mode % (2 * MAY_UNDO) >= MAY_UNDO
local raisecounter = mode % (2 * RAISE_COUNTER) >= RAISE_COUNTER
local wasqueued = mode >= WAS_QUEUED

local time = call('TIME')
local now = time[1] * 1000000 + time[2] -- in microseconds
