// Package catalog makes the decisions about an archive, from the names of its objects and from its claims. It does no
// I/O, and reads no clock. Package timeline gathers the facts and acts, and docs/internals/archive.md has the design.
//
//   - object.go and claim.go define what is stored. contents.go, claims.go and catalog.go arrange it.
//   - branch.go chooses the timeline of a restore, and plan.go its objects.
//   - due.go and alarm.go say whether a cluster can count on its archive.
//   - expiry.go says what pruning deletes, and retirement.go which timelines are given up together.
package catalog
