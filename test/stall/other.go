//go:build !linux

package main

import "log"

func main() { log.Fatal("stall: only Linux can freeze a process without a signal") }
