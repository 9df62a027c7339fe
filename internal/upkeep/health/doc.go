// Package health judges a member and its cluster. The command, the status page, the probes, the
// metrics and replkv-etcd only print what it returns.
//
//   - Judge (verdict.go) turns a member's Facts (facts.go) into its Verdict, and advice.go says
//     what to do.
//   - ready.go decides what the probes answer.
//   - followers.go is what a leader reports about its followers, and fault.go says why one does not
//     answer.
//   - Survey.Report (report.go) concludes from the answers of all members, for the command.
//
// These are pure functions. Only Ready and LogOutages call a running Member.
package health
