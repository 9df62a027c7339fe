//go:build !unix

package offsite

import "os/exec"

func endWithChildren(*exec.Cmd) {}
