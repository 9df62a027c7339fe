// Command bench compares replkv-etcd with etcd. It needs Linux and a clone of the repository.
//
//	go -C etcd run ./bench
//	go -C etcd run ./bench -keys 3000000 -rows get
//
// It only starts bench/servers, which uses the load generator of the other benchmarks. This module
// cannot import that generator, because module bench is not published.
package main

import (
	"fmt"
	"os"
	"os/exec"
)

func main() {
	cmd := exec.Command("go", append([]string{"-C", "../bench", "run", "./servers"}, os.Args[1:]...)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}
