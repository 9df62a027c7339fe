package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"go.etcd.io/etcd/api/v3/version"
)

// printVersion prints etcd's version first, because scripts for etcd read it from the first line.
func printVersion(w io.Writer) {
	own := "unknown"
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		own = info.Main.Version // all modules of a release have the same version
	}
	fmt.Fprintf(w, "etcd Version: %s\nServer: replkv\nGo Version: %s\nGo OS/Arch: %s/%s\nreplkv Version: %s\n",
		version.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH, own)
}
