// Command etcd measures embedded etcd: three servers in one process, accessed through v3client
// within the process and through clientv3 over TCP.
// With the arguments "shape NAME", it runs a shape instead of the workloads. It also serves the groups reads and guest.
package main

import (
	"github.com/replkv/replkv/bench/guest"
	"github.com/replkv/replkv/bench/reader"
	"github.com/replkv/replkv/bench/shape"
	"github.com/replkv/replkv/bench/system"
)

func main() {
	if guest.Requested() {
		guest.Serve(openGuest)
		return
	}
	if shape.Requested() {
		shape.Main("etcd", openPeers)
		return
	}
	if reader.Requested() {
		reader.Main("etcd", openSingle)
		return
	}
	system.Main("etcd", "go.etcd.io/etcd/server/v3", open)
}
