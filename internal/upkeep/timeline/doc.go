// Package timeline writes, lists and replays archives. Package catalog makes its decisions, and
// docs/internals/archive.md describes the design and the format.
//
//   - A member's Uploader (uploader.go) writes while it leads (write.go), and otherwise checks (follow.go).
//   - reader.go and listing.go list what a catalog needs. restore.go and replay.go follow its plan.
//   - Empty replicas restore themselves (revive.go) once no other cluster runs (alive.go).
package timeline
