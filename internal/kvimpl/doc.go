// Package kvimpl has the logic that the embedded store and the remote client share, so that both
// behave alike. The root package and package client pass it their basic calls, as a [Store] or as
// functions, and it builds the calls that consist of several:
//
//   - View and Update (update.go). Updates that conflict take turns (fair.go, line.go).
//   - KeepAlive (keepalive.go), and the checks of a Grant (grant.go).
//   - Walks over the keys of a range (keywalk.go), and the bounds of a range (bounds.go).
//
// Invariant: it imports only package kv and the base helpers. So a client links no engine, and
// package queue can use it too.
package kvimpl
