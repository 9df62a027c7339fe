// Package upgrade upgrades a running cluster from the last release to this checkout, and goes back.
// It also replaces replicas, and shares queues, tables and archives between the two. It builds the
// last release from the git history, and runs only if REPLKV_UPGRADE is set:
//
//	REPLKV_UPGRADE=1 go test -tags full ./tests/upgrade
package upgrade
