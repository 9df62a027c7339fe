// Package kvtest helps to test implementations of kv.KV. It provides Run, a test suite, and Fake,
// an in-memory KV that can fail on demand.
package kvtest
