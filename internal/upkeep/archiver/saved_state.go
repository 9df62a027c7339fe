package archiver

import (
	"context"
	"encoding/json"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/datadir"
)

// savedState is what a member stores in its data directory about its archive, so that it survives a
// restart.
type savedState struct {
	Timeline string `json:"timeline,omitempty"`
	// BehindSince is the time from which the archive lacks changes. It is zero unless the lag has
	// exceeded MaxLoss, or the member's role has changed while changes were missing.
	BehindSince time.Time `json:"behind,omitzero"`
	// Unreliable and AwaitsFirstBase are copies of the fields in archiveHealth.
	Unreliable      bool `json:"exposed,omitzero"`
	AwaitsFirstBase bool `json:"unbased,omitzero"`
	// SuspectUpTo is the log index up to which base backups may contain a wrong value. It is reset
	// to zero once a restore would begin with a newer backup.
	SuspectUpTo uint64 `json:"doubt,omitzero"`
}

// Dir is the part of a member's data directory that an Uploader uses. *datadir.Dir implements it.
type Dir interface {
	// Origin returns the encoded restoreRecord that Restore has left in the directory, or nil.
	Origin() []byte
	// RestoredReach is as in package datadir.
	RestoredReach() (_ datadir.Reach, ok bool)
	// ArchiveMemo and SetArchiveMemo load and store the encoded savedState.
	ArchiveMemo() []byte
	SetArchiveMemo([]byte) error
	// HasDiffered reports whether the member's state was found to differ from that of other members
	// since the last call of ForgetDifference.
	HasDiffered() bool
	ForgetDifference() error
}

func (u *Uploader) savedTimeline() string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.saved.Timeline
}

// saveStateLoop writes u.saved to the data directory whenever it has changed, until ctx is done.
// The argument saved is the version that is on disk.
func (u *Uploader) saveStateLoop(ctx context.Context, saved savedState) {
	pause := time.Second
	for last := false; !last; {
		last = wait.Pause(ctx, nil, pause) != nil // even the shortest run must remember its timeline
		differed := u.noteDivergence()
		u.mu.Lock()
		u.saved.Unreliable, u.saved.AwaitsFirstBase = u.unreliable != nil, u.awaitsFirstBase
		if u.status.Uploading {
			u.saved.BehindSince = (time.Time{})
			if u.lag() > u.cfg.Archive.MaxLoss {
				u.saved.BehindSince = u.archived.at
			}
		}
		m := u.saved
		u.mu.Unlock()
		if m == saved && !differed {
			continue
		}
		content, err := json.Marshal(m)
		if err == nil {
			err = u.cfg.Dir.SetArchiveMemo(content)
		}
		if err == nil && differed {
			err = u.cfg.Dir.ForgetDifference()
		}
		pause = time.Minute
		if err == nil { // a full or broken disk is reported elsewhere, so only retry later
			saved, pause = m, time.Second
		}
	}
}
