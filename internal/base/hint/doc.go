// Package hint has the values that travel in a context from one of replkv's layers to another.
//
// Elsewhere, an argument is a parameter, a field or a method. That is impossible here, because an
// application's wrapper of kv.KV may stand between the two layers, and passes on only the context.
//
//   - A [Loop] tells a store which keys Find or Jobs will get next, so that it reads them in batches.
//   - A [Lineages] lets a mirror or a watch notice that another store has taken a client's address.
//   - [MarkRemote] and a [Slot] tell a member that a call comes from one of its remote clients.
//
// A [Handle] tells whether there is such a wrapper.
//
// Invariant: the package imports nothing of replkv, because package kv imports it.
package hint
