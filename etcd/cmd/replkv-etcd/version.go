package main

import (
	"fmt"
	"io"
	"runtime"

	etcdversion "go.etcd.io/etcd/api/v3/version"

	"github.com/replkv/replkv/internal/base/version"
)

// printVersion prints etcd's version first, because scripts for etcd read it from the first line.
func printVersion(w io.Writer) {
	fmt.Fprintf(w, "etcd Version: %s\nServer: replkv\nGo Version: %s\nGo OS/Arch: %s/%s\nreplkv Version: %s\n",
		etcdversion.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH, version.String())
}
