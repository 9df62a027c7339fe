// Package chaos runs members as separate processes, each in its own network namespace and on its
// own disk image. It simulates the failures of real machines: kills, pauses, network partitions,
// packet loss, delays, full and failing disks, and power failures. Clients keep executing
// operations during these failures, and the resulting histories are checked. README.md describes
// how to run it. The package contains only tests.
package chaos
