// Package upgrade upgrades a running cluster from the last release to this checkout, and goes back.
// It also replaces replicas, and shares queues, tables and archives between the two. The tests of
// what only v0.10.0 and earlier releases do run v0.10.0 in place of the last release. The package
// builds the releases from the git history, and runs only if REPLKV_UPGRADE is set:
//
//	REPLKV_UPGRADE=1 go test -tags full ./tests/upgrade
package upgrade
