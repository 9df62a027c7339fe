//go:build !linux

package dial

import "syscall"

func setUserTimeout(_, _ string, _ syscall.RawConn) error { return nil }
