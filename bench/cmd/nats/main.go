// Command nats measures the key-value store of NATS JetStream with its defaults: three servers in
// one process.
package main

import "github.com/replkv/replkv/bench/natskv"

func main() { natskv.Main("nats", false) }
