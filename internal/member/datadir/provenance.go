package datadir

import (
	"encoding/json"
	"errors"
	iofs "io/fs"
	"slices"

	"github.com/replkv/replkv/store/disk"
)

// provenance is what has happened to the state since a comparison of all voters last passed. Its slices are
// never modified.
type provenance struct {
	Sources  []string `json:"sources,omitempty"`  // see condition.Condition
	Disputed bool     `json:"disputed,omitempty"` // members have differed without a majority
	Majority []string `json:"majority,omitempty"` // the members that have outvoted this one

	// copyOf is the member whose state is certain to have replaced this one's since the start, or "". Sources may name
	// more: it is recorded before a replacement that may fail, and guessed if the file cannot be read.
	copyOf string
}

func (p *provenance) equal(o *provenance) bool {
	return p.Disputed == o.Disputed && slices.Equal(p.Sources, o.Sources) && slices.Equal(p.Majority, o.Majority)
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

// changeProvenance changes the provenance, and then its file. After an error, the change lasts until the member stops.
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

// Sources returns the members whose state this one's is an uncompared copy of. The caller must not change them.
func (d *Dir) Sources() []string { return d.provenance.Load().Sources }

// Majority returns the members that have outvoted this one, or nil if that is not known.
func (d *Dir) Majority() []string { return d.provenance.Load().Majority }

// NeedsComparison reports whether the state is an uncompared copy, or has been part of a dispute.
func (d *Dir) NeedsComparison() bool {
	p := d.provenance.Load()
	return len(p.Sources) > 0 || p.Disputed
}

// HearSources records the sources of a member if it is a source of this one. That member may leave before the
// next comparison.
func (d *Dir) HearSources(id string, sources []string) error {
	if len(sources) == 0 || !slices.Contains(d.Sources(), id) {
		return nil
	}
	return d.changeProvenance(func(p *provenance) {
		if slices.Contains(p.Sources, id) {
			p.addSources(d.cfg.ID, sources)
		}
	})
}

// HearDispute records that members differ without a majority. Any of the states in this directory may be the
// right one, so none is deleted without an operator.
func (d *Dir) HearDispute() error {
	return errors.Join(d.changeProvenance(func(p *provenance) { p.Disputed = true }), d.renameDamagedStates(keptPrefix))
}

// Compared records that a comparison of all voters has passed. It must not overlap with Replace, and the
// comparison must have begun after the last one. Call DropDamagedStates afterwards, which takes longer.
func (d *Dir) Compared() error {
	return errors.Join(d.renameDamagedStates(droppedPrefix), d.changeProvenance(func(p *provenance) { *p = provenance{} }))
}

// DropDamagedStates deletes the states that were merely damaged, as of the last call of Compared.
func (d *Dir) DropDamagedStates() error { return d.cfg.removeNamed(droppedPrefix) }
