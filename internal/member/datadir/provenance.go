package datadir

import (
	"encoding/json"
	"errors"
	iofs "io/fs"
	"slices"
	"time"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/store/disk"
)

// provenance is what has happened to the state since a comparison of all voters last passed, and
// the cluster's latest dispute. Its slices are never modified.
//
// It is a local file, because the state is what gets copied. The sender of a state first names its
// own sources, because it may be gone before it is asked.
type provenance struct {
	Sources  []string `json:"sources,omitempty"`  // see condition.Condition
	Disputed bool     `json:"disputed,omitempty"` // members have differed without a majority
	Majority []string `json:"majority,omitempty"` // the members that have outvoted this one
	Copied   int64    `json:"copied,omitempty"`   // when the state first became a copy, in Unix ms

	Dispute condition.Dispute `json:"dispute,omitzero"`

	// copyOf is the member whose state is certain to have replaced this one's since the start, or
	// "". Sources may name more: it is recorded before a replacement that may fail, and guessed if
	// the file cannot be read.
	copyOf string
}

func (p *provenance) equal(o *provenance) bool {
	return p.Disputed == o.Disputed && p.Copied == o.Copied && p.Dispute == o.Dispute && slices.Equal(p.Sources, o.Sources) && slices.Equal(p.Majority, o.Majority)
}

// addSources adds members other than self.
func (p *provenance) addSources(self string, ids []string) {
	all := slices.DeleteFunc(slices.Concat(p.Sources, ids), func(id string) bool { return id == self })
	slices.Sort(all)
	p.Sources = slices.Compact(all)
}

const maxProvenanceBytes = 1 << 20

// loadProvenance assumes the worst if the file cannot be read.
func (d *Dir) loadProvenance() {
	var p provenance
	b, err := disk.ReadFile(d.cfg.FS, d.cfg.path(provenanceName), maxProvenanceBytes)
	if !errors.Is(err, iofs.ErrNotExist) && (err != nil || json.Unmarshal(b, &p) != nil) {
		p = provenance{Disputed: true}
		p.addSources(d.cfg.ID, d.memberIDs())
	}
	d.provenance.Store(&p)
}

func (d *Dir) memberIDs() (ids []string) {
	for _, m := range membersOf(d.State) {
		ids = append(ids, m.ID)
	}
	return ids
}

// changeProvenance changes the provenance, and then its file. After an error, the change lasts
// until the member stops.
func (d *Dir) changeProvenance(change func(*provenance)) error {
	d.recording.Lock()
	defer d.recording.Unlock()
	p := *d.provenance.Load()
	change(&p)
	if p.equal(d.provenance.Swap(&p)) && !d.unrecorded {
		return nil
	}
	c, name := d.cfg, d.cfg.path(provenanceName)
	b, err := json.Marshal(p)
	if p.equal(&provenance{}) {
		err = errors.Join(c.FS.RemoveAll(name), disk.SyncDir(c.FS, c.Dir))
	} else if err == nil {
		err = disk.WriteFile(c.FS, name, b)
	}
	d.unrecorded = err != nil
	return err
}

// Sources returns the members whose state this one's is an uncompared copy of. The caller must not
// change them.
func (d *Dir) Sources() []string { return d.provenance.Load().Sources }

// Copied returns since when the state has been an uncompared copy. It is zero if it is none, or if
// that is not known.
func (d *Dir) Copied() time.Time {
	if ms := d.provenance.Load().Copied; ms != 0 {
		return time.UnixMilli(ms)
	}
	return time.Time{}
}

// Majority returns the members that have outvoted this one, or nil if that is not known.
func (d *Dir) Majority() []string { return d.provenance.Load().Majority }

// NeedsComparison reports whether the state is an uncompared copy, or has been part of a dispute.
func (d *Dir) NeedsComparison() bool {
	p := d.provenance.Load()
	return len(p.Sources) > 0 || p.Disputed
}

// RecordSources records the sources of a member if it is a source of this one. That member may leave
// before the next comparison.
func (d *Dir) RecordSources(id string, sources []string) error {
	if len(sources) == 0 || !slices.Contains(d.Sources(), id) {
		return nil
	}
	return d.changeProvenance(func(p *provenance) {
		if slices.Contains(p.Sources, id) {
			p.addSources(d.cfg.ID, sources)
		}
	})
}

// announced describes a state that another member is about to send.
type announced struct {
	from    string
	sources []string
}

// Expect notes the sources of a member that is about to send its state. Replace adds them to this
// member's.
func (d *Dir) Expect(from string, sources []string) { d.expected.Store(&announced{from, sources}) }

// RecordDispute records that members differ without a majority. Any of the states in this directory
// may be the right one, so none is deleted without an operator.
func (d *Dir) RecordDispute() error {
	return errors.Join(d.changeProvenance(func(p *provenance) { p.Disputed = true }), d.renameDamagedStates(keptPrefix))
}

// Dispute returns the latest dispute that this member has found or heard of.
func (d *Dir) Dispute() condition.Dispute { return d.provenance.Load().Dispute }

// MergeDispute adds to what Dispute returns. While that is open, it includes RecordDispute.
func (d *Dir) MergeDispute(heard condition.Dispute) error {
	var err error
	if own := d.Dispute(); own.IsOpen() && !own.Merge(heard).IsOpen() { // a member that has left may have uploaded its data
		err = d.noteDivergence()
	}
	err = errors.Join(err, d.changeProvenance(func(p *provenance) {
		p.Dispute = p.Dispute.Merge(heard)
		p.Disputed = p.Disputed || p.Dispute.IsOpen()
	}))
	if !d.Dispute().IsOpen() {
		return err
	}
	return errors.Join(err, d.renameDamagedStates(keptPrefix))
}

// Compared records that a comparison of all voters has passed. That has no effect while a dispute
// is open. It must not overlap with Replace, and the comparison must have begun after the last one.
// Call DropDamagedStates afterwards, which takes longer.
func (d *Dir) Compared() error {
	if d.Dispute().IsOpen() {
		return nil
	}
	return errors.Join(d.renameDamagedStates(droppedPrefix), d.changeProvenance(func(p *provenance) {
		if !p.Dispute.IsOpen() { // one may have been heard of meanwhile
			*p = provenance{Dispute: p.Dispute}
		}
	}))
}

// DropDamagedStates deletes the states that were merely damaged, as of the last call of Compared.
func (d *Dir) DropDamagedStates() error { return d.cfg.removeNamed(droppedPrefix) }
