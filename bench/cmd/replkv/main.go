// Command replkv measures this library with its default settings: three stores in one process.
// With the arguments "shape NAME", it runs a shape instead of the workloads.
package main

import (
	"github.com/replkv/replkv/bench/shape"
	"github.com/replkv/replkv/bench/system"
)

func main() {
	if shape.Requested() {
		shape.Main("replkv", openPeers)
		return
	}
	system.Main("replkv", "github.com/replkv/replkv", open)
}
