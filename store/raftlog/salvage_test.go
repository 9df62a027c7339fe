package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

const salvageLast = 12

// eventfulLog writes a log of several files with a replaced suffix, and votes between its entries.
// It returns the files as a crash would leave them, and the floor.
func eventfulLog(t *testing.T) (map[string][]byte, *Floor) {
	fs := disk.NewMem()
	l, err := Open("log", Options{FS: fs, SegmentBytes: 300})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	store := func(first, last, term uint64) {
		for i := first; i < last; i += 2 {
			err = errors.Join(err, l.StoreLogs([]*raft.Log{{Index: i, Term: term, Data: []byte("x")}, {Index: i + 1, Term: term, Data: []byte("y")}}))
		}
	}
	vote := func(term uint64) {
		err = errors.Join(err, l.SetUint64([]byte(keyCurrentTerm), term), l.SetUint64([]byte(keyLastVoteTerm), term), l.Set([]byte(keyLastVoteCand), fmt.Append(nil, term)))
	}
	vote(1)
	store(1, 8, 1)
	err = errors.Join(err, l.DeleteRange(5, 8))
	store(5, 8, 2)
	vote(3)
	store(9, salvageLast, 2)
	files := map[string][]byte{}
	for _, s := range l.mu.segments {
		b, readErr := s.readFile(nil)
		files[s.name()], err = bytes.TrimRight(b, "\x00"), errors.Join(err, readErr)
		files[s.name()] = b[:min(len(b), len(files[s.name()])+crcBytes)]
	}
	if err != nil {
		t.Fatal(err)
	}
	floor := &Floor{intact: true}
	floor.mu.state = FloorState{Term: 3, VoteTerm: 3, Candidate: "3"}
	return files, floor
}

// TestSalvage damages the bytes of a log in turn. Salvage must succeed if the state has all
// entries. If it succeeds, the log must have the right term and vote, and exactly the right entries
// after the state.
func TestSalvage(t *testing.T) {
	sweep.Heavy(t)
	files, floor := eventfulLog(t)
	saved, refused := 0, 0
	for name, content := range files {
		for at := range content {
			if !sweep.Tries(at, 3) {
				continue
			}
			for _, applied := range []uint64{6, salvageLast} {
				o := Options{FS: disk.NewMem()}
				err := disk.MkdirAll(o.FS, "log")
				for other, b := range files {
					if b = bytes.Clone(b); other == name {
						b[at] ^= 4
					}
					err = errors.Join(err, disk.WriteFile(o.FS, "log/"+other, b))
				}
				if err != nil {
					t.Fatal(err)
				}
				l, err := Open("log", o)
				if err == nil { // the damage is in an entry, or looks like an interrupted write, which the floor reveals
					for i := uint64(1); i <= l.mu.last && err == nil; i++ {
						err = l.GetLog(i, new(raft.Log))
					}
					l.Close()
				}
				if err == nil {
					continue
				}
				damage, _ := errors.AsType[*damageError](err)
				ok, err := damage.Salvage(applied, 2, floor)
				if err != nil || !ok && applied == salvageLast {
					t.Fatalf("%s at %d, applied %d: %v, %v", name, at, applied, ok, err)
				}
				if !ok {
					refused++
					continue
				}
				saved++
				if err := checkSalvaged(o, applied); err != nil {
					t.Fatalf("%s at %d, applied %d: %v", name, at, applied, err)
				}
			}
		}
	}
	if saved == 0 || refused == 0 {
		t.Errorf("%d logs were salvaged, and %d refused", saved, refused)
	}
}

func checkSalvaged(o Options, applied uint64) error {
	l, err := Open("log", o)
	if err != nil {
		return err
	}
	defer l.Close()
	term, _ := l.GetUint64([]byte(keyCurrentTerm))
	voteTerm, _ := l.GetUint64([]byte(keyLastVoteTerm))
	if candidate, _ := l.Get([]byte(keyLastVoteCand)); term != 3 || voteTerm != 3 || string(candidate) != "3" {
		return fmt.Errorf("term %d, vote for %q in term %d", term, candidate, voteTerm)
	}
	for i := uint64(1); i <= salvageLast; i++ {
		var entry raft.Log
		err := l.GetLog(i, &entry)
		if err == raft.ErrLogNotFound && i <= applied {
			continue
		}
		if err != nil || (entry.Term == 2) != (i >= 5) {
			return fmt.Errorf("entry %d has term %d: %v", i, entry.Term, err)
		}
	}
	return l.Verify()
}

// TestSalvageNeedsProofOfVote checks that damage after the last stable values is not accepted with
// a doubtful floor.
func TestSalvageNeedsProofOfVote(t *testing.T) {
	o := Options{FS: disk.NewMem()}
	l, err := Open("log", o)
	for i := uint64(1); i <= 3 && err == nil; i++ {
		err = l.StoreLog(&raft.Log{Index: i, Term: 1})
	}
	if err != nil {
		t.Fatal(err)
	}
	s := l.newest()
	b, err := s.readFile(nil)
	b[s.rows[0]-1] ^= 1 // the head of the frame, so that its kind is unknown
	if err = errors.Join(err, l.Close(), disk.WriteFile(o.FS, "log/"+s.name(), b)); err != nil {
		t.Fatal(err)
	}
	_, err = Open("log", o)
	damage, _ := errors.AsType[*damageError](err)
	for _, intact := range []bool{false, true} {
		if ok, err := damage.Salvage(3, 1, &Floor{intact: intact}); err != nil || ok != intact {
			t.Errorf("the floor is intact: %v; salvaged: %v, %v", intact, ok, err)
		}
	}
}
