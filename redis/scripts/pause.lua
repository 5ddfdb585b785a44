#!lua flags=no-writes
-- pause.lua reports a master's pause to an operator: see greet.lua. It changes nothing, so it reports
-- no pause before a client has greeted the master.
--
-- KEYS[1]  marker  see greet.lua
-- KEYS[2]  roll    see greet.lua
--
-- Returns {now, id, born, earliest, latest, why}, as greet.lua describes them. id is "" if the server
-- has none.

local marker, roll = KEYS[1], KEYS[2]
include 'roll/identity.lua' -- may return an error
include 'roll/marker.lua'
if string.sub(m.master, 1, 16) ~= id then return {now, id or '', 0, 0, 0, ''} end
return {now, id, m.born, pause()}
