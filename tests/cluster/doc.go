// Package cluster holds the tests of whole clusters in one process, on disks and a network in memory.
package cluster
