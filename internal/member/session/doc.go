// Package session sends a member's writes in numbered batches that belong to a session. The state
// machine applies each batch only once, even if it is sent several times (see store/session.go).
//
// The package does not depend on how batches get into the log. Its tests use a log that loses,
// duplicates and delays both batches and results.
package session
