package redis

// KeyOfLine is like KeyOf for the name of a queue.
func KeyOfLine(prefix, name string) (string, bool) { return names{prefix}.keyOfLine(name) }
