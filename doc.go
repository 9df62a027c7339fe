// Package replkv is a replicated, strongly consistent key-value store that runs inside your
// program. Call [Open] on three machines, and the store survives the loss of any one of them.
//
// This page is a tour of the API. There is also a [tutorial], and a [manual].
//
// # Open a store
//
// A store with one member needs only a directory:
//
//	db, err := replkv.Open(replkv.Config{Dir: "data"})
//
// For a cluster, run the same code on each machine. The command "replkv secret" generates the secret:
//
//	db, err := replkv.Open(replkv.Config{
//		Dir:    "data",
//		Peers:  "a=10.0.0.1:7000,b=10.0.0.2:7000,c=10.0.0.3:7000",
//		Voters: 3,
//		Secret: os.Getenv("REPLKV_SECRET"),
//	})
//
// [DB.Ready] waits for the other members. Call [DB.Shutdown] before the program exits. Exit if
// [DB.Done] is closed. [Config] describes all settings.
//
// # Read and write
//
// Keys are strings and values are bytes. Every member serves every call.
//
//	_, err = db.Set(ctx, "users/ann", []byte("admin"))
//	item, err := db.Get(ctx, "users/ann")
//	for item, err := range db.Scan(ctx, replkv.Prefix("users/")) { ... }
//
// See [DB.Get], [DB.Set], [DB.Delete], [DB.Scan] and [List], and [DB.Add] for counters. A write that has returned
// nil is on the disks of a majority, and every later read sees it. If a write fails, [OutcomeOf] reports whether it took effect.
// Reads and writes return when their context is done, even if the disk hangs.
//
// # Transactions
//
// Each write gives the store a new [Revision]. With [IfRevision], a write succeeds only if its key has not changed since you read it
// (compare-and-swap).
// [DB.Update] does that for any number of keys, and runs your function again after a conflict:
//
//	_, err = db.Update(ctx, func(tx *replkv.Tx) error {
//		item, err := tx.Get("draft")
//		if err != nil {
//			return err
//		}
//		return errors.Join(tx.Set("published", item.Value), tx.Delete("draft"))
//	})
//
// [DB.View] reads several keys at one revision, and [DB.Txn] sends conditions and operations in one step.
//
// # Go values
//
// A [Table] stores the values of one type, and an [IndexedTable] also finds them by their contents. [Sub] gives a component
// its own part of the keys.
//
// # Watches
//
// [DB.Watch] yields each change to a range of keys, once and in order. [WatchSnapshot] yields the present keys first, and a
// [Mirror] keeps a table in memory.
//
// # Keys that expire
//
// A key with a [TTL] is deleted after that time. For keys that should last as long as a process, [DB.Grant] a lease, attach them with
// [WithLease], and run [DB.KeepAlive].
//
// # Locks, elections and queues
//
// Package [github.com/replkv/replkv/concurrency] has locks and elections. Package [github.com/replkv/replkv/queue] has
// job queues with retries, delays and schedules.
//
// # Other processes
//
// Package [github.com/replkv/replkv/client] has nearly the same methods as [DB], for programs that do not embed a member. Both implement
// [KV]. With a secret, each member serves them on its own port. [DB.RegisterClient] serves them on your gRPC server.
// [DB.ServeHTTPS] and [DB.ClientHandler] serve keys to curl and other clients of HTTP.
//
// # Operate it
//
// [DB.Status] says whether the cluster is healthy, and what to do if not. [DB.HealthHandler] serves probes, and packages
// [github.com/replkv/replkv/metrics] and [github.com/replkv/replkv/statuspage] show more. Never copy a member's directory: use
// Config.Archive for a continuous backup, or [DB.Backup] and [Restore]. Package [github.com/replkv/replkv/replkvtest] runs clusters in
// memory for your tests.
//
// # What it is built on
//
// hashicorp/raft elects the leader and replicates the log. Pebble stores the keys on each member. gRPC carries the calls of members and
// clients. Members exchange the messages of Jille/raft-grpc-transport, but package [github.com/replkv/replkv/transport] implements the
// transport itself, because the original has no deadlines and does not check who is calling. With Config.LogStore, package
// [github.com/replkv/replkv/store/boltlog] keeps raft's log in hashicorp/raft-boltdb/v2. The default log is replkv's own, because it writes
// batches several times as fast, returns disk space, and can be tested with simulated power failures.
//
// # Good to know
//
//   - The library never exits the process and never writes to stdout.
//   - Item.Value belongs to the caller. Arguments are copied before a call returns.
//   - Types such as [Item], [Tx] and [Table] are aliases. Their fields and methods are in package [kv], for
//     example: go doc github.com/replkv/replkv/kv.Tx
//
// [tutorial]: https://github.com/replkv/replkv/blob/main/docs/tutorial.md
// [manual]: https://github.com/replkv/replkv/blob/main/docs/README.md
package replkv
