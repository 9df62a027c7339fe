// Package boltlog stores raft's log, term and vote in a single bolt file, using
// hashicorp/raft-boltdb/v2. It is an alternative to package raftlog. Both fulfill the same contract
// and pass the same conformance suite.
//
// Choose boltlog for members that write little, if speed matters less to you than having a single
// file and tools that operators of Consul, Vault or Nomad already know: `bbolt check raft.db`, or
// any reader for raft-boltdb files. Otherwise, choose raftlog. The table shows how many 300-byte
// entries each log stores per second (BenchmarkStoreLogs), with every call to StoreLogs being
// synced. The logs were empty at the start, and the benchmark ran on a virtual machine with two
// cores.
//
//	entries per call    boltlog      raftlog
//	               1      2,500        3,100
//	              16     35,000       62,000
//	              64     81,000      211,000
//	             256    150,000      651,000
//	            1024    170,000    1,302,000
//
// The difference grows as the log gets longer, because every call makes bolt write whole pages and
// the list of free pages. Reading an entry takes 4 us instead of 0.4 us. Compaction deletes entries
// one at a time (100,000 in 0.07 s) and blocks all other writes while it runs. The file never
// shrinks.
//
// This package adds the following to raft-boltdb:
//   - Each entry and stable value has a checksum, which is verified on every read. bolt itself has
//     checksums for only two of its pages.
//   - [Log.BytesFrom] returns the size of any tail of the log.
//   - A new file appears under its final name only once it is complete, and the name is then
//     synced.
//   - The log has no gaps, so [Log.IsMonotonic] avoids raft issue 697.
//   - Errors are typed. bolt's panics, and faults in its memory map (a truncated or unreadable
//     file), are returned as errors.
//
// docs/internals/format.md describes the contents of the file.
//
// As in raftlog, an error is final unless it is documented otherwise: all later calls return it
// until the log is reopened. bolt cannot abandon a write that hangs, so put a raftlog.Guard in
// front of the log. Every raft node needs one anyway.
//
// bolt maps its file into memory and locks it, so the log needs a real disk. Since it does not
// support a vfs, no test can simulate a power failure between two writes, as raftlog's tests do.
// The durability of acknowledged writes depends on bolt, whose two meta pages make each commit
// atomic, and on a disk that honors fsync. replkv's own crash tests use raftlog.
//
// This package requires raft-boltdb/v2 v2.3.0, because v2.3.1 would keep an application from raising
// go-metrics, and with it raft, memberlist and serf. No other package in replkv imports this one, so
// only applications that import it are affected by raft-boltdb's version. raft-boltdb imports
// the old boltdb/bolt, which supports only the architectures 386, amd64, arm, arm64, ppc64(le) and
// s390x. raft-boltdb also reports metrics to the global sink of armon/go-metrics, which discards
// them unless the application sets one.
//
// A program that uses this package as documented keeps working with the next release, or the
// changelog has the upgrade step. The log's file opens in every later release; see
// docs/upgrading.md.
//
// If a damaged file of boltlog makes bolt panic, Windows cannot delete that file until the process ends.
package boltlog
