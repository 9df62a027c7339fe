// Package place decides a member's place in the cluster. Everything here is a pure function: package membership gathers
// the facts, and takes the steps.
//
//   - state.go: the states of a member, and what each permits. docs/internals/members.md draws them.
//   - next.go: what a member does next. founding.go and refusals.go have the details of two of its rows.
//   - leader.go: whom the leader promotes, demotes or removes. zones.go spreads the votes.
//   - rollout.go: when a new replica is ready, and when a stopping one may go.
//   - names.go: whether a replica belongs to this environment.
package place
