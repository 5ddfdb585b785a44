-- The claim was in the queue a moment ago. If no trace of the key is left, the database was flushed.
-- Keep the key locked until its holder has noticed that, at its next beat.

if call('EXISTS', lock, claims, fence) == 0 then call('SET', lock, 'flushed', 'PX', '2000') end
