package zookeeper

import "time"

// sightings time the claims of other sessions, by key and path, so that a waiter can delete a dead one.
// They are not safe for concurrent use.
type sightings map[string]map[string]firstSeen

// A firstSeen records when this process first saw a given version of another session's node. That
// time is always after the version was written.
type firstSeen struct {
	version int32
	since   time.Time
}

// replace records each new or changed claim in l, unless it is in own, and forgets the nodes that are gone.
func (all sightings) replace(l *line, own map[string]*ownNode) {
	before := all[l.key]
	current := make(map[string]firstSeen)
	for _, e := range l.entries {
		if e.foreign || own[e.path] != nil {
			continue
		}
		s, ok := before[e.path]
		if !ok || s.version != e.stat.Version { // the claim is new or was renewed, so its TTL starts again
			s = firstSeen{e.stat.Version, e.read}
		}
		current[e.path] = s
	}

	for _, name := range l.unread { // these nodes still exist, so keep their times
		if len(before) == 0 {
			break
		}
		path := l.dir + "/" + name
		if s, ok := before[path]; ok {
			current[path] = s
		}
	}

	if len(current) == 0 {
		delete(all, l.key)
		return
	}
	all[l.key] = current

	for key := range all { // limit memory use by dropping the firstSeen entries of arbitrary other keys
		if len(all) <= maxSeen {
			break
		}
		if key != l.key {
			delete(all, key)
		}
	}
}

const maxSeen = 4096

// update is like replace, but forgets nothing, so list may be only a part of the key's queue.
func (all sightings) update(key string, list []*entry, own map[string]*ownNode) {
	for _, e := range list {
		if e.foreign || own[e.path] != nil {
			continue
		}
		seen := all[key]
		if seen == nil {
			seen = make(map[string]firstSeen)
			all[key] = seen
		}
		if s, ok := seen[e.path]; !ok || s.version != e.stat.Version {
			seen[e.path] = firstSeen{e.stat.Version, e.read}
		}
	}
}

// reapableAt returns when this process may delete e, a claim of another session. That is once it has seen
// the node unchanged for a whole TTL, plus 2% for clock drift. It returns false if this version of
// the node has no [firstSeen]. That is always so for this session's own claims, and for other
// programs' locks.
//
// This is safe because the holder counts its TTL from before it sent the write, while we count
// from after that write was applied. The deletion is conditional on the same version.
func (all sightings) reapableAt(key string, e *entry) (time.Time, bool) {
	s, ok := all[key][e.path]
	if !ok || s.version != e.stat.Version {
		return time.Time{}, false
	}
	return s.since.Add(e.TTL + e.TTL/50), true
}
