package goredis

import "github.com/pawlock/pawl/redis"

// Waiting returns how many requests wait for the next batch to the server of n.
func Waiting(n redis.Node) int { return n.(*node).gatherer.Waiting() }

// DialNode returns the node that a URL's backend uses.
var DialNode = dialNode
