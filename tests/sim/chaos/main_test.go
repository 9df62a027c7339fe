//go:build linux

package chaos

import (
	"os"
	"testing"
)

// roleEnv selects what the test binary does. The test runs its own binary for every process that it
// needs.
const roleEnv = "REPLKV_CHAOS_ROLE"

func TestMain(m *testing.M) {
	switch os.Getenv(roleEnv) {
	case "member":
		os.Exit(member(os.Args[1:]))
	case "delay":
		os.Exit(delay(os.Args[1:]))
	}
	os.Exit(m.Run())
}
