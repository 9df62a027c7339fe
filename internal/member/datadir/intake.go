package datadir

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// This file keeps a member that waits for a repair from filling its disk. Such a member cannot free
// space by itself, because it may delete no entry that it has not applied. So it refuses what the
// leader sends, and keeps the rest of the disk for its term, its vote and its next start.

// Shortage describes the disk of a member that waits for a repair. It is zero unless a lack of
// space is in the way.
type Shortage struct {
	Lacks     disk.Resource
	Refuses   bool     // the member accepts no entries
	Dir       string   // the member's directory
	Deletable []string // the states that earlier repairs have left in it
}

// offer is something that the leader wants the member to store.
type offer struct {
	bytes int64
	state bool // a snapshot, which ends the wait for a repair
}

// intake is what Dir remembers for this file.
type intake struct {
	refused  atomic.Pointer[offer] // the latest offer, unless it was accepted
	fetched  atomic.Bool           // a peer's state has arrived, and waits for the log to reach it
	unfitted atomic.Bool           // the disk had no space for the latest state from a peer
	shortage atomic.Pointer[Shortage]
}

// lacks returns the resource that keeps a member from accepting an offer, or "".
//
// The log leaves as much free as Open wants, so that the ballast outlasts restarts. It may take
// more while that brings the repair nearer: a fetched state needs the entries up to its index, and
// a damaged one needs them for its comparison.
//
// So the log usually leaves a tenth of the disk and of its inodes, but at most 128 MiB and 32
// inodes. For a repair, it leaves a twentieth of the disk, but at most 16 MiB, and half as many
// inodes.
func (r Space) lacks(grade condition.Grade, fetched bool, o offer) disk.Resource {
	bytes, inodes := r.Ballast, r.Inodes.Ballast
	if fetched || o.state || grade.MayApply() {
		bytes, inodes = disk.Margin(r.Total), inodes/2
	}
	switch {
	case !grade.NeedsRepair():
	case r.Total > 0 && r.Free-o.bytes < bytes:
		return r.Resource
	case r.Inodes.Free < inodes:
		return r.Inodes.Resource
	}
	return ""
}

// AcceptEntries returns an error that wraps kv.ErrQuota if the member must refuse an append with
// entries of this size. An append without entries gets the answer that a refused offer would get,
// so the leader need not repeat that to find out.
func (d *Dir) AcceptEntries(bytes int64) error { return d.accept(offer{bytes: bytes}) }

// AcceptState is like AcceptEntries, for a snapshot.
func (d *Dir) AcceptState(bytes int64) error { return d.accept(offer{bytes: bytes, state: true}) }

func (d *Dir) accept(o offer) error {
	if d.Require(condition.Grade.MaySend) == nil { // the usual case does not ask the disk
		return nil
	}
	lacks := d.refusesFor(o)
	switch {
	case o.bytes == 0:
	case lacks == "":
		d.intake.refused.Store(nil)
	default:
		d.intake.refused.Store(new(o))
	}
	if lacks != "" {
		return fmt.Errorf("%w: member %s waits for a repair, and its disk has too few free %s", kv.ErrQuota, d.cfg.ID, lacks)
	}
	return nil
}

// refusesFor returns the resource that is lacking for an offer, or "". An empty one stands for the
// one that was refused.
func (d *Dir) refusesFor(o offer) disk.Resource {
	if refused := d.intake.refused.Load(); o.bytes == 0 && refused != nil {
		o = *refused
	}
	grade, _ := d.Grade()
	r, _ := d.Space()
	return r.lacks(grade, d.intake.fetched.Load(), o)
}

// Shortage returns the result of the latest MeasureShortage. It never waits for the disk.
func (d *Dir) Shortage() Shortage {
	if s := d.intake.shortage.Load(); s != nil && d.Require(condition.Grade.MaySend) != nil {
		return *s
	}
	return Shortage{}
}

// RefusesEntries returns Shortage.Refuses.
func (d *Dir) RefusesEntries() bool { return d.Shortage().Refuses }

// MeasureShortage updates Shortage, and logs when the member begins or ends to refuse entries. It
// must not be called concurrently.
func (d *Dir) MeasureShortage() {
	s := d.measureShortage()
	switch before := d.intake.shortage.Swap(&s); {
	case s.Refuses == (before != nil && before.Refuses):
	case s.Refuses:
		d.cfg.Logger.Warn("refusing entries, because this member waits for a repair and its disk is nearly full", "lacks", s.Lacks)
	default:
		d.cfg.Logger.Info("accepting entries again")
	}
}

func (d *Dir) measureShortage() Shortage {
	if grade, _ := d.Grade(); !grade.NeedsRepair() {
		d.intake.refused.Store(nil)
		d.intake.unfitted.Store(false)
		return Shortage{}
	}
	s := Shortage{Lacks: d.refusesFor(offer{}), Dir: d.cfg.Dir}
	s.Refuses = s.Lacks != "" && d.HasPeers()
	if r, _ := d.Space(); !s.Refuses {
		if !d.intake.unfitted.Load() {
			return Shortage{}
		}
		s.Lacks = cmp.Or(r.Resource, disk.Bytes)
	}
	kept, _ := d.Kept() // what cannot be listed is left out of the advice
	damaged, _ := d.cfg.named(damagedStatePrefix)
	s.Deletable = slices.Sorted(slices.Values(append(kept, damaged...)))
	return s
}
