// Package roll is the client's side of Redis's default quarantine. Each master keeps a roll of its
// clients. A [Client] registers there, sends heartbeats, and tells a new master what it has lost. It
// reaches Redis only through a [Store]. The script greet.lua decides for the server, and
// docs/internals/quarantine.md explains both.
//
// # Reading the source
//
//   - client.go gives each acquire its tickets, and records the results.
//   - register.go checks in with a master, and lookup.go looks up the leases on a new one.
//   - heartbeat.go stays on a roll and leaves it, and probe.go finds a master that has been replaced.
//   - find.go finds the roll of each shard.
//   - A [Ledger] knows the client's leases, and a [Member] its place on one roll. These two have no
//     clock and no I/O, and are not safe for concurrent use. Their times are durations since any fixed moment.
package roll
