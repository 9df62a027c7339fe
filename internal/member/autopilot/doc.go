// Package autopilot makes the decisions that let a cluster manage its membership without an
// operator: when empty members bootstrap or join a cluster, which members vote, and when a replica
// is ready or may stop. It does no I/O and reads no clock. Package membership gathers the inputs,
// and carries out the results. docs/internals/members.md has the rules and their reasons.
//
// # Terms
//
//   - A member's directory is its data directory. Each has a random ID, the incarnation, and a
//     cluster accepts exactly one directory for each member ID. Peers reject any other, such as an
//     old copy.
//   - An empty member belongs to no cluster yet. It finds its peers in a static list
//     (Settings.List), or by resolving the DNS names in Settings.Join.
//   - To bootstrap a cluster is to write the first entry of its raft log. The members that do so
//     are the initial members.
//   - A history ID, called lineage in the API, is a random ID that a cluster gets each time it is
//     bootstrapped or restored. It tells two clusters apart even if they have the same cluster ID.
//   - A spare is a non-voting member (a learner) that the leader may promote to replace a voter.
//   - A replica is a member's process, as an orchestrator such as Kubernetes starts and stops it.
//   - The archive is the bucket with the cluster's continuous backups. Empty members may restore
//     from it instead of bootstrapping an empty cluster.
//   - To probe an address is to ask the process there to describe itself. The reply is a
//     [PeerInfo].
//
// # Each member's decisions
//
// Several times in each election timeout, a member runs one round. It describes itself as a
// [LocalMember], from which its [MemberState] is computed (state.go), and calls [Next] (next.go).
// Next returns a [Step]. Some steps only ask for information, such as a DNS lookup or a probe. The
// caller adds the results to the [Answers] (answers.go), and calls Next again. Any other step ends
// the round. [Notes] carry timers from one round to the next.
//
// Next relies on bootstrap.go while the member is empty, on rejections.go if a peer rejects the
// member's directory, and on splitbrain.go if the listed members belong to different clusters.
//
// # The leader's decisions
//
// The leader describes all members in a [Table], with one [Row] each. [NextChange] returns the one
// promotion, demotion or removal to make next (leader.go), and prefers voters in different zones
// (zones.go). From the same table, rollout.go decides when a new replica is ready, and when a
// stopping one may exit, and yield.go what happens to a vote without a successor. names.go decides whether a replica at an unknown address belongs to this
// environment.
package autopilot
