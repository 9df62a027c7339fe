// Package upgrade upgrades a running cluster from the previous release to this checkout. It builds
// both from the git history, and runs only if REPLKV_UPGRADE is set:
//
//	REPLKV_UPGRADE=1 go test -tags full ./tests/upgrade
//
// It covers 6bd86ab, v0.1.0, v0.2.0, v0.4.0, v0.5.0, v0.6.0, v0.7.0, v0.8.0 and v0.9.0. With the last
// seven, it also replaces replicas, goes back, and passes jobs between old and new workers.
package upgrade
