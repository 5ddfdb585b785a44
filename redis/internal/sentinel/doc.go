// Package sentinel keeps a client from using a Sentinel master that has been replaced. Such a master
// goes on granting locks while it is cut off, and a client library may not notice.
//
// # Reading the source
//
//   - evidence.go decides whether a master's grants count. confirmed.go applies that, witness.go asks
//     the servers, and responders.go tells which of them has granted.
//   - votes.go, follower.go and listening.go decide when to leave a master that is cut off from its
//     peers.
package sentinel
