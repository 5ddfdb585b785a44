//go:build !linux

package main

import "log"

func main() { log.Fatal("partitions: only Linux has network namespaces") }
