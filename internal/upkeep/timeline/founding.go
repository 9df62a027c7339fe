package timeline

import (
	"encoding/json"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// restored is what a restore leaves in the member's directory.
type restored struct {
	catalog.Origin
	// Founding is the first configuration of the restored cluster.
	Founding []byte `json:"founding,omitempty"`
}

// restored returns the record of the member's restore, which is zero if there has been none.
func (u *Uploader) restored() (r restored) {
	if recorded := u.cfg.Dir.Origin(); recorded != nil && json.Unmarshal(recorded, &r) != nil {
		u.damagedOrigin.Do(func() {
			u.cfg.Logger.Warn("the record of this member's restore is damaged, so the archive may show a fork")
		})
		return restored{}
	}
	return r
}

// foundedLog adds the founding to the log of a restored member. That is the entry after the joint, which raft has never had.
type foundedLog struct {
	logReader
	restored
}

// logAfter returns the log from which the chunks of a timeline with this origin are made.
func (r restored) logAfter(o catalog.Origin, log logReader) logReader {
	if !o.Joins() || r.Timeline != o.Timeline || r.Joint != o.Joint {
		return log
	}
	return foundedLog{log, r}
}

func (f foundedLog) GetLog(index uint64, l *raft.Log) error {
	if index != f.Joint.Index+1 {
		return f.logReader.GetLog(index, l)
	}
	if err := f.logReader.GetLog(index+1, l); err != nil {
		return err
	}
	*l = raft.Log{Index: index, Type: datadir.FoundingEntry, Data: f.Founding, AppendedAt: l.AppendedAt}
	return nil
}
