// Command natssync measures the key-value store of NATS JetStream with a sync for each write: three servers in one process.
package main

import (
	"github.com/replkv/replkv/bench/natskv"
	"github.com/replkv/replkv/bench/system"
)

func main() { system.Main("natssync", natskv.Module, natskv.OpenSynced) }
