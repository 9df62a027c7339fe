package raftlog

import (
	"errors"

	"github.com/hashicorp/raft"
)

// The keys that raft uses in the stable store.
const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// noCandidate stands for the candidate of a torn vote. No address contains a zero byte.
const noCandidate = "\x00"

// CheckFloor compares the store with GuardOptions.Floor. It describes what is missing, or returns
// "" if nothing is. Call it once, before Start and before anything changes the log.
//
// If something is missing, other members may be relying on promises that this member no longer
// remembers. The caller must then call RaiseStable, and must not allow the member to vote until
// Whole has returned. Until then, the floor changes only when there is a new term or a leader
// removes conflicting entries.
//
// CheckFloor also detects a crash between the two writes of a vote, which leaves the new term with
// the previous candidate. Until the next vote, Get then returns a candidate that no member matches.
func (g *Guard) CheckFloor() (problem string, err error) {
	if g.floorWriter == nil {
		return "", nil
	}
	s := g.floorWriter.floor.State()
	h, end, err := g.held(s.Index)
	if err != nil {
		return "", err
	}
	h.Applied = g.floorWriter.applied()
	problem = s.Check(h)
	g.tornVote.Store(h.VoteTerm > s.VoteTerm && cutCandidate(h.Candidate) == s.Candidate)
	k := g.floorWriter
	k.mu.Lock()
	defer k.mu.Unlock()
	k.mu.end, k.mu.below = end, problem != ""
	return problem, nil
}

// held reads what the store holds, and returns its last entry as end.
func (g *Guard) held(floorIndex uint64) (h Held, end raft.Log, err error) {
	if h.First, err = g.FirstIndex(); err != nil {
		return h, end, err
	}
	if h.Last, err = g.LastIndex(); err != nil {
		return h, end, err
	}
	end.Index = h.Last
	if end.Term, err = g.termOf(h.Last); err != nil {
		return h, end, err
	}
	if h.TermAt, err = g.termOf(floorIndex); err != nil {
		return h, end, err
	}
	if h.Term, err = g.stable(keyCurrentTerm); err != nil {
		return h, end, err
	}
	if h.VoteTerm, err = g.stable(keyLastVoteTerm); err != nil {
		return h, end, err
	}
	candidate, err := g.get([]byte(keyLastVoteCand))
	if err != nil && !isKeyNotFound(err) {
		return h, end, err
	}
	h.Candidate = string(candidate)
	return h, end, nil
}

// termOf returns the term of the entry at index, or 0 if the entry does not exist.
func (g *Guard) termOf(index uint64) (uint64, error) {
	var entry raft.Log
	if index == 0 {
		return 0, nil
	}
	if err := g.GetLog(index, &entry); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return 0, err
	}
	return entry.Term, nil
}

// stable returns a number from the stable store, or 0 if the key does not exist.
func (g *Guard) stable(key string) (uint64, error) {
	n, err := g.GetUint64([]byte(key))
	if err != nil && !isKeyNotFound(err) {
		return 0, err
	}
	return n, nil
}

// RaiseStable raises the term and vote in the stable store to those in the floor, so that a member
// that has lost them never acts in an old term again. Call it before Start.
func (g *Guard) RaiseStable() error {
	if g.floorWriter == nil {
		return nil
	}
	s := g.floorWriter.floor.State()
	h, _, err := g.held(0)
	if err != nil {
		return err
	}
	if h.VoteTerm < s.VoteTerm || h.VoteTerm == s.VoteTerm && cutCandidate(h.Candidate) != s.Candidate {
		if err := g.SetUint64([]byte(keyLastVoteTerm), s.VoteTerm); err != nil {
			return err
		}
		if err := g.Set([]byte(keyLastVoteCand), []byte(s.Candidate)); err != nil {
			return err
		}
	}
	if h.Term < s.Term {
		return g.SetUint64([]byte(keyCurrentTerm), s.Term)
	}
	return nil
}

// BelowFloor reports whether the member lacks something that its floor records. It returns true
// from the time CheckFloor finds a problem until Whole is called. BelowFloor is safe for concurrent
// use.
func (g *Guard) BelowFloor() bool {
	if g.floorWriter == nil {
		return false
	}
	g.floorWriter.mu.Lock()
	defer g.floorWriter.mu.Unlock()
	return g.floorWriter.mu.below
}

// Applied returns the index of the newest entry that the floor records as applied, which means that
// the entry is committed. It returns 0 if the member lacks something that the floor records.
func (g *Guard) Applied() uint64 {
	if g.floorWriter == nil || g.BelowFloor() {
		return 0
	}
	return g.floorWriter.floor.State().Applied
}

// Whole records that the member has recovered everything that was missing. From then on, the floor
// follows the log. The change is durable when Whole returns. Any error is fatal.
func (g *Guard) Whole() error {
	if g.floorWriter == nil {
		return nil
	}
	if err := g.floorWriter.whole(); err != nil {
		return g.failed.fail(err)
	}
	return nil
}

// keepTerm updates the floor after SetUint64.
func (g *Guard) keepTerm(key []byte, value uint64) error {
	if g.floorWriter == nil || string(key) != keyCurrentTerm {
		return nil
	}
	return g.keep("SetUint64", g.floorWriter.term(value))
}

// keepVote updates the floor after Set. raft stores a vote's term before its candidate.
func (g *Guard) keepVote(key, value []byte) error {
	if g.floorWriter == nil || string(key) != keyLastVoteCand {
		return nil
	}
	g.tornVote.Store(false)
	term, err := g.stable(keyLastVoteTerm)
	if err != nil {
		return err
	}
	return g.keep("Set", g.floorWriter.vote(term, value))
}

// keepCut lowers the floor before the entries from low onwards are deleted.
func (g *Guard) keepCut(first, low uint64) error {
	if g.floorWriter == nil {
		return nil
	}
	low = max(low, first)
	term, err := g.termOf(low - 1)
	if err != nil {
		return err
	}
	return g.keep("DeleteRange", g.floorWriter.lower(low-1, term, low == first))
}

// keep handles an error from the floor as if it came from the store.
func (g *Guard) keep(op string, err error) error {
	if err != nil {
		return g.leave(op, err)
	}
	return nil
}
