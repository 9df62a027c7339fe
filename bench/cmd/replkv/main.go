// Command replkv measures this library with its default settings: three stores in one process.
// With the arguments "shape NAME", it runs a shape instead of the workloads. It also serves the groups single, reads and guest.
package main

import (
	"github.com/replkv/replkv/bench/guest"
	"github.com/replkv/replkv/bench/reader"
	"github.com/replkv/replkv/bench/shape"
	group "github.com/replkv/replkv/bench/single"
	"github.com/replkv/replkv/bench/system"
)

func main() {
	if guest.Requested() {
		guest.Serve(openGuest)
		return
	}
	if shape.Requested() {
		shape.Main("replkv", openPeers)
		return
	}
	if group.Requested() {
		group.Serve(openEmbedded)
		return
	}
	if reader.Requested() {
		reader.Main("replkv", openSingle)
		return
	}
	system.Main("replkv", "github.com/replkv/replkv", open)
}
