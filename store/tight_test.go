package store

import (
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/testkit/kvmodel"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// TestTightLimits applies random batches from a few clients, with limits that nearly every entry
// reaches. It then applies them again in random groups, with restarts and moves to other disks in
// between. The results and the final state must be the same.
func TestTightLimits(t *testing.T) {
	sweep.Heavy(t)
	tight := formatLimits
	tight.batch = work{keys: 5, bytes: 150, read: 100}
	tight.txnRead = 200
	tight.leases, tight.leaseKeys, tight.leaseKeys2, tight.sessions = 3, 3, 3, 3
	crowded, noSpace := 0, 0
	for seed := range uint64(10) {
		rng := rand.New(rand.NewPCG(seed, 5))
		entries := tightEntries(rng, 150)
		calm := openLimited(t, vfs.NewMem(), tight)
		var want [][]*command.BatchResult
		for _, e := range entries {
			res, err := calm.Apply([]Entry{e})
			if err != nil {
				t.Fatal(err)
			}
			want = append(want, res[0].Batches)
			for _, b := range res[0].Batches {
				if b.Status == command.Crowded {
					crowded++
				}
				for _, op := range b.Ops {
					if op.Status == command.NoSpace {
						noSpace++
					}
				}
			}
		}
		fs := vfs.NewCrashableMem()
		s := openLimited(t, fs, tight)
		for next := 0; next < len(entries); {
			n := min(1+rng.IntN(12), len(entries)-next)
			got, err := s.Apply(entries[next : next+n])
			if err != nil {
				t.Fatal(err)
			}
			for i, r := range got {
				for j, b := range r.Batches {
					if !equalResult(b, want[next+i][j]) {
						t.Fatalf("seed %d, entry %d, batch %d:\n got %+v\nwant %+v", seed, next+i, j, b, want[next+i][j])
					}
				}
			}
			next += n
			switch rng.IntN(6) {
			case 0:
				err = s.Sweep()
			case 1:
				if err = s.Close(); err == nil {
					s = openLimited(t, fs, tight)
				}
			case 2:
				s = moveByCheckpoint(t, s, &fs)
			case 3:
				forget(t, s)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if s.State() != calm.State() || s.State().Format() != command.Format4 {
			t.Fatalf("seed %d:\n got %+v\nwant %+v", seed, s.State(), calm.State())
		}
		s.Close()
		calm.Close()
	}
	if crowded == 0 || noSpace == 0 {
		t.Errorf("%d batches were crowded out, and %d operations had no space", crowded, noSpace)
	}
}

// TestReadTxn checks that a read-only transaction returns the same result as when it is applied
// through the log.
func TestReadTxn(t *testing.T) {
	sweep.Heavy(t)
	rng := rand.New(rand.NewPCG(3, 3))
	sc := randomScript(rng, 200)
	r := &remotes{t: t, s: openLimited(t, vfs.NewMem(), modelLimits())}
	seq, compared := uint64(0), 0
	for i, e := range sc.entries {
		e.Index = r.s.State().Index + 1
		if _, err := r.s.Apply([]Entry{e}); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			r.open(1)
		}
		for range 300 {
			txn := kvmodel.RandomTxn(rng, &sc.models[i].Model, 1)
			if !txn.ReadOnly() {
				continue
			}
			compared++
			got, readErr := r.s.ReadTxn(txn)
			seq++
			op := r.write(1, seq, seq-1, txnOp(*txn)).Ops[0]
			if op.Status != command.OK {
				if readErr == nil {
					t.Fatalf("%+v: ReadTxn returned %+v, but Apply returned status %d", txn, got, op.Status)
				}
				continue
			}
			if readErr != nil || string(command.AppendTxnResult(nil, &got)) != string(op.Response) || uint64(got.Revision) != op.Revision {
				t.Fatalf("%+v:\n got %+v, %v\nwant %+v", txn, got, readErr, op)
			}
		}
	}
	if compared < 1000 {
		t.Errorf("only %d transactions compared", compared)
	}
}

func tightEntries(rng *rand.Rand, n int) (out []Entry) {
	m := newModel()
	now := uint64(0)
	seqs, lows := map[int]uint64{}, map[int]uint64{}
	var old [][]byte
	for index := uint64(1); index <= uint64(n); index++ {
		var raws [][]byte
		if index == raiseAt {
			raws = append(raws, command.Alone(raiseOp))
			m.apply(raiseOp)
		}
		if index == 3*raiseAt {
			raws = append(raws, command.Alone(&command.Op{Kind: command.Raise, Format: command.Format4}))
		}
		for range 1 + rng.IntN(4) {
			client := rng.IntN(5)
			switch k := rng.IntN(20); {
			case k < 3:
				seqs[client], lows[client] = 0, 0
				raws = append(raws, encodeBatch(command.NoSession, 0, 0, &command.Op{Kind: command.OpenSession, Session: remoteID(client)}))
				continue
			case k < 6 && len(old) > 0:
				raws = append(raws, old[max(0, len(old)-1-rng.IntN(10))])
				continue
			}
			var ops []*command.Op
			for range rng.IntN(8) {
				op := randomOp(rng, m)
				if rng.IntN(4) == 0 {
					op = randomLeaseOp(rng, m, 1+index/100)
					m.applyLease(op, index, 1+index/100)
				} else {
					m.apply(op)
				}
				ops = append(ops, op)
			}
			seqs[client]++
			lows[client] = max(lows[client], seqs[client]-min(seqs[client], uint64(1+rng.IntN(20))))
			raws = append(raws, encodeBatch(remoteID(client), seqs[client], lows[client], ops...))
			old = append(old, raws[len(raws)-1])
		}
		if now += uint64(rng.IntN(3000)); rng.IntN(20) == 0 {
			now += uint64(rng.IntN(2 * sessionExpiry))
		}
		out = append(out, Entry{Index: index, Term: 1 + index/100, Data: command.AppendEnvelope(nil, command.Envelope{TimeMillis: now, Batches: raws})})
	}
	return out
}
