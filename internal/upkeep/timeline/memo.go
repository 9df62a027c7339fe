package timeline

import (
	"context"
	"encoding/json"
	"time"

	"github.com/replkv/replkv/internal/base/wait"
)

// memo is what a member remembers of its archive across restarts.
type memo struct {
	Timeline string `json:"timeline,omitempty"`
	// Behind is since when the archive lacks changes. It is zero unless that has taken longer than MaxLoss, or the member's role has changed.
	Behind time.Time `json:"behind,omitzero"`
	// Exposed and Unbased are from the view.
	Exposed bool `json:"exposed,omitzero"`
	Unbased bool `json:"unbased,omitzero"`
	// Doubt is the index up to which bases may have a wrong value. It is zero again once the plan begins with a later one.
	Doubt uint64 `json:"doubt,omitzero"`
}

// Dir keeps a member's memo. *datadir.Dir implements it.
type Dir interface {
	// Origin returns what Restore has left in the directory, or nil.
	Origin() []byte
	ArchiveMemo() []byte
	SetArchiveMemo([]byte) error
	// HasDiffered reports whether the state has differed from that of other members since the last ForgetDifference.
	HasDiffered() bool
	ForgetDifference() error
}

func (u *Uploader) remembered() string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.memo.Timeline
}

// remember stores the memo whenever it has changed. saved is the one on disk.
func (u *Uploader) remember(ctx context.Context, saved memo) {
	for pause := time.Second; wait.Pause(ctx, nil, pause) == nil; {
		differed := u.noteDifference()
		u.mu.Lock()
		u.memo.Exposed, u.memo.Unbased = u.exposed != nil, u.unbased
		if u.status.Uploading {
			if u.memo.Behind = (time.Time{}); u.lag() > u.cfg.Archive.MaxLoss {
				u.memo.Behind = u.done.at
			}
		}
		m := u.memo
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
		if pause = time.Minute; err == nil { // other parts report a disk that is full or broken
			saved, pause = m, time.Second
		}
	}
}
