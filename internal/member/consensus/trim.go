package consensus

import "github.com/hashicorp/raft"

// This file shortens the log on a full disk or at Close, beyond what raft's snapshots do.

// TrimLog deletes the log's spare files, and its files with entries before keep. It leaves the last
// tailBytes, and the entries from the one at which flush has made the state durable. With a
// negative tailBytes, it may empty the log.
func (n *Node) TrimLog(keep uint64, tailBytes int64, flush func() (durable uint64, err error)) error {
	first, err := n.cfg.Log.Trim(keep, tailBytes, flush)
	if err == nil {
		n.trimmed.Store(first)
	}
	return err
}

// skipTrimmed makes an append begin after entry first, if it contains that entry. A leader that has
// missed an answer repeats its append, and raft would refuse one that begins before the log. If
// entry first is equal to the leader's, which raft still checks, so are all earlier ones.
func skipTrimmed(req *raft.AppendEntriesRequest, first uint64) {
	if req.PrevLogEntry >= first || first-req.PrevLogEntry > uint64(len(req.Entries)) {
		return
	}
	skipped := first - req.PrevLogEntry
	req.PrevLogEntry = first
	req.PrevLogTerm = req.Entries[skipped-1].Term
	req.Entries = req.Entries[skipped:]
}
