package datadir

import (
	"errors"
	"fmt"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// This file gathers the facts for the member's condition. Other packages ask for the condition, and
// not for the facts.

var (
	errOutvoted      = fmt.Errorf("%w: the state was found to differ from that of the other members", kv.ErrCorrupt)
	errEarlierDamage = fmt.Errorf("%w: damage was found before this start, and no scrub has finished since", kv.ErrCorrupt)
)

// facts returns the facts that can be read without a lock. It omits LogDamage and EarlierDamage,
// which only decide between the grades Well and Flawed.
func (d *Dir) facts() condition.Facts {
	f := condition.Facts{Refusal: d.State.Refusal(), StateDamage: d.State.Damage()}
	if why := d.diskFull.Load(); why != nil {
		f.DiskFull = *why
	}
	if f.Refusal != nil {
		f.HasPeers = d.HasPeers()
		f.Halted = errors.Is(f.Refusal, store.ErrHalted)
		f.Outvoted = d.outvoted.Load()
	}
	return f
}

// Grade returns the member's grade, and its cause.
func (d *Dir) Grade() (condition.Grade, error) {
	f := d.facts()
	f.LogDamage, f.EarlierDamage = d.LogDamage(), d.EarlierDamage()
	return f.Grade()
}

// Require returns the cause of the member's grade, unless may accepts that grade. may is a method of
// Grade, such as condition.Grade.MayRead. Require is cheap enough for each call of a user.
func (d *Dir) Require(may func(condition.Grade) bool) error {
	f := d.facts()
	if g, why := f.Grade(); !may(g) {
		return why
	}
	return nil
}

// Checkpoint returns a checkpoint of the state for another member or a backup, if the member may
// send one.
func (d *Dir) Checkpoint() (*store.Checkpoint, error) {
	if err := d.Require(condition.Grade.MaySend); err != nil {
		return nil, err
	}
	return d.State.Checkpoint()
}

// SetDiskFull records why the disk has too little space, or nil if it has enough.
func (d *Dir) SetDiskFull(why error) { d.diskFull.Store(&why) }

// EarlierDamage returns an error if damage was found before this start, until a scrub has verified
// the files.
func (d *Dir) EarlierDamage() error {
	if d.earlierDamage.Load() {
		return errEarlierDamage
	}
	return nil
}

// DamageFound receives a value after the state has found damage.
func (d *Dir) DamageFound() <-chan struct{} { return d.damaged }

// MarkDiverged makes the member refuse its state, also after a restart, because it differs from that of
// a majority. Calls of MarkDiverged and Replace must not overlap.
func (d *Dir) MarkDiverged(majority []string, why error) error {
	d.outvoted.Store(true)
	d.State.Refuse(why)
	return errors.Join(d.noteDivergence(), d.changeProvenance(func(p *provenance) { p.Majority = majority }), disk.Mark(d.cfg.FS, d.cfg.path(divergedNowName)))
}
