package archiver

import (
	"encoding/json"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
	"github.com/replkv/replkv/store"
)

// restoreRecord is the JSON record that a restore leaves in the member's data directory, to say
// where the data came from.
type restoreRecord struct {
	catalog.Origin
	// BootstrapConfig is the encoded first raft configuration of the restored cluster.
	BootstrapConfig []byte `json:"founding,omitempty"`
}

// loadRestoreRecord returns the record of the restore that created the member's data directory, or
// zero if there was none.
func (u *Uploader) loadRestoreRecord() (r restoreRecord) {
	if recorded := u.cfg.Dir.Origin(); recorded != nil && json.Unmarshal(recorded, &r) != nil {
		u.warnDamagedRecord.Do(func() {
			u.cfg.Logger.Warn("the record of this member's restore is damaged, so the archive may show a fork")
		})
		return restoreRecord{}
	}
	return r
}

// AutoRestored reports whether an automatic restore on this member has bootstrapped this state, and
// no person has chosen its timeline. The state is then the last one of the same service, and not a
// backup of any age.
func (u *Uploader) AutoRestored(bootstrapped store.State) bool {
	o := u.loadRestoreRecord().Origin
	return o.AutoRestored && o.FollowedTimeline == "" && u.cfg.Archive.Timeline == "" && bootstrapped.Revision == o.Revision+command.BootstrapGap
}

// logWithBootstrapEntry is a restored member's raft log plus one synthetic entry, which holds the
// restored cluster's first configuration. That entry directly follows the last restored entry. It
// never went through raft, but a replay of the archive needs it.
//
// Only restored members have that entry. If another member leads before it is uploaded, the archive
// gets a gap and a new base backup.
type logWithBootstrapEntry struct {
	logReader
	restoreRecord
}

// logForChunks returns the log from which the chunks of a timeline with the origin o are read. If
// this member was itself restored from o, that log includes the synthetic bootstrap entry.
func (r restoreRecord) logForChunks(o catalog.Origin, log logReader) logReader {
	if !o.HasBranchPoint() || r.Timeline != o.Timeline || r.BranchPoint != o.BranchPoint {
		return log
	}
	return logWithBootstrapEntry{log, r}
}

func (f logWithBootstrapEntry) GetLog(index uint64, l *raft.Log) error {
	if index != f.BranchPoint.Index+1 {
		return f.logReader.GetLog(index, l)
	}
	if err := f.logReader.GetLog(index+1, l); err != nil {
		return err
	}
	*l = raft.Log{Index: index, Type: datadir.BootstrapEntry, Data: f.BootstrapConfig, AppendedAt: l.AppendedAt}
	return nil
}
