package testserver

import "time"

// endPauses moves the pause in each marker of the default quarantine into the past.
const endPauses = `for _, marker in ipairs(redis.call('KEYS', '*pawl.master:*')) do
  local value = redis.call('GET', marker)
  local ended = string.gsub(value, '^(%S+ %d+) %d+ %d+', '%1 0 0')
  if ended ~= value then redis.call('SET', marker, ended, 'KEEPTTL') end
end`

// SkipPauses ends each pause of the default quarantine soon after it has begun, from now until the test
// ends. It is for tests of what follows a restart or a failover. An explicit quarantine still lasts.
func (r *Redis) SkipPauses() {
	stop := r.t.Context().Done()
	go func() {
		for {
			_, _ = r.Try("EVAL", endPauses, 0) // the server may be down, or a replica
			select {
			case <-stop:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()
}
