// Package replkv is a replicated, strongly consistent key-value store that runs inside your
// program. Call [Open] on three machines, and the store survives the loss of any one of them.
//
// Guarantees:
//
//   - Once a write has returned nil, it is on the disks of a majority, and no crash can lose it.
//   - Reads are linearizable on every member, unless you ask for older data.
//   - Every call returns when its context is done. [OutcomeOf] reports whether a failed write was
//     applied.
//   - The library never exits the process and never writes to stdout. Close releases all resources.
//
// Good to know:
//
//   - Item.Value belongs to the caller. Arguments are copied before a call returns.
//   - Each member needs its own directory. Never copy one. Use [DB.Backup] and [Restore].
//   - A cluster of 3 members tolerates the loss of 1, and a cluster of 5 the loss of 2.
//   - Types such as [Item], [Tx], [Txn] and [Table] are aliases. Their fields and methods are
//     documented in package kv: go doc github.com/replkv/replkv/kv.Tx
//
// Run the same code on each of the three machines. The command "replkv secret" generates the secret:
//
//	db, err := replkv.Open(replkv.Config{
//		Dir:    "data",
//		Peers:  "a=10.0.0.1:7000,b=10.0.0.2:7000,c=10.0.0.3:7000",
//		Secret: os.Getenv("REPLKV_SECRET"),
//	})
package replkv
