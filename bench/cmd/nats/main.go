// Command nats measures the key-value store of NATS JetStream with its defaults: three servers in one process.
package main

import (
	"github.com/replkv/replkv/bench/natskv"
	"github.com/replkv/replkv/bench/system"
)

func main() { system.Main("nats", natskv.Module, natskv.Open) }
