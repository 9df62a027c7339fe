// Package upgrade upgrades a running cluster from the previous release to this checkout. It builds
// both from the git history, and runs only if REPLKV_UPGRADE is set:
//
//	REPLKV_UPGRADE=1 go test -tags full ./tests/upgrade
package upgrade
