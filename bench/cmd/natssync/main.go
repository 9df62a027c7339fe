// Command natssync measures the key-value store of NATS JetStream with a sync for each write: three
// servers in one process.
package main

import "github.com/replkv/replkv/bench/natskv"

func main() { natskv.Main("natssync", true) }
