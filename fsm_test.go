package replkv

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/quota"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/internal/rpc/wire"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
	"github.com/replkv/replkv/transport/memnet"
)

// TestHalt checks that an entry that this version cannot apply stops the member but not the
// process. The error must contain the reason, and the entry must not count as applied.
func TestHalt(t *testing.T) {
	valid := command.AppendEnvelope(nil, command.Envelope{Batches: [][]byte{command.Alone(&command.Op{Kind: command.Epoch, Member: []byte("x")})}})
	for name, c := range map[string]struct {
		entry []byte
		want  error
	}{
		"garbage": {[]byte("garbage in the log"), ErrCorrupt},
		"damaged": {append([]byte{valid[0] ^ 1}, valid[1:]...), ErrCorrupt},
		"newer":   {newerVersion(valid, 0), ErrFormatTooNew},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db, err := Open(Config{Dir: t.TempDir()})
				if err != nil {
					t.Fatal(err)
				}
				if _, err := db.Set(t.Context(), "k", []byte("v")); err != nil {
					t.Fatal(err)
				}
				index := db.Status().AppliedIndex
				db.node.Raft().Apply(c.entry, time.Second)
				select {
				case <-db.Done():
				case <-time.After(10 * time.Second):
					t.Fatal("the member did not stop")
				}
				if !errors.Is(db.Err(), c.want) {
					t.Errorf("Err: %v, want %v", db.Err(), c.want)
				}
				_, err = db.Set(t.Context(), "k", nil)
				if !errors.Is(err, c.want) || !errors.Is(err, ErrClosed) {
					t.Errorf("Set on the stopped member: %v", err)
				}
				// Whatever stopped the member, a remote client must receive ErrClosed, so that it switches to
				// another member.
				if err := wire.FromStatus(wire.ToStatus(err)); !errors.Is(err, ErrClosed) {
					t.Errorf("to a remote client: %v", err)
				}
				began := time.Now()
				db.Close()
				if d := time.Since(began); d > 8*time.Second || db.left != "" {
					t.Errorf("Close took %v and left %q", d, db.left)
				}
				if s := db.Status(); s.AppliedIndex != index || s.Role != "stopped" {
					t.Errorf("status %+v, applied was %d", s, index)
				}
			})
		})
	}
}

// TestApplyHangs checks that the store stops if applying an entry takes forever.
func TestApplyHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang, release := make(chan struct{}), make(chan struct{})
		db, err := Open(hook.WithEdges(Config{Dir: "data", WriteDeadline: 200 * time.Millisecond}, hook.Edges{FS: disk.NewMem(), Failpoint: func(name string) error {
			select {
			case <-hang:
				if name == "apply" {
					<-release
				}
			default:
			}
			return nil
		}}))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := db.Set(t.Context(), "k", nil); err != nil { // after this write, the store has a session
			t.Fatal(err)
		}
		close(hang)
		_, err = db.Set(t.Context(), "k", nil)
		if !errors.Is(err, raftlog.ErrStalled) || OutcomeOf(err) != OutcomeUnknown {
			t.Errorf("Set: %v, outcome %v", err, OutcomeOf(err))
		}
		<-db.Done()
		if !errors.Is(db.Err(), raftlog.ErrStalled) {
			t.Error(db.Err())
		}
		close(release)
		db.Close()
	})
}

// TestFeedKeepsItsEntry checks that snapshots taken while a follower is receiving the state do not
// remove the log entry at the index of that state. raft needs that entry's term in order to send
// the next entry.
func TestFeedKeepsItsEntry(t *testing.T) {
	db, err := Open(Config{Dir: t.TempDir(), TrailingLogBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	write := func() {
		for range 200 { // more than raft's TrailingLogs
			if _, err := db.Set(t.Context(), "k", nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	write()
	m, feed, err := db.fsm.Open(liveID)
	if err != nil {
		t.Fatal(err)
	}
	defer feed.Close()
	write()
	if err := db.fsm.take(); err != nil {
		t.Fatal(err)
	}
	if first, err := db.dir.Log.FirstIndex(); err != nil || first != m.Index {
		t.Errorf("the log begins at %d, %v; want %d", first, err, m.Index)
	}
}

// TestLogStore checks that a LogStore provided by the application is opened in a directory of its
// own, used, and closed.
func TestLogStore(t *testing.T) {
	dir := t.TempDir()
	var opened string
	var log *raftlog.Log
	cfg := Config{Dir: dir, LogStore: func(dir string) (LogStore, error) {
		var err error
		opened = dir
		log, err = raftlog.Open(dir, raftlog.Options{})
		return log, err
	}}
	for round := range 2 {
		db, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if rev, err := db.Set(t.Context(), "k", nil); err != nil || rev != Revision(2+round) {
			t.Fatalf("revision %d, %v", rev, err)
		}
		if last, err := log.LastIndex(); err != nil || last < 3 {
			t.Errorf("the log's last index is %d, %v", last, err)
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := log.LastIndex(); err == nil {
			t.Error("the log was not closed")
		}
	}
	resolved, err := filepath.EvalSymlinks(dir) // as Open does
	if err != nil {
		t.Fatal(err)
	}
	if want := filepath.Join(resolved, "log"); opened != want {
		t.Errorf("the log was opened in %s, want %s", opened, want)
	}
}

// TestCovers checks that a snapshot is refused as already covered only if everything in it has been
// applied or is in the log without a gap. After such a refusal, the sender assumes that this member
// has all of it, so an entry with a different term at the snapshot's index does not count.
func TestCovers(t *testing.T) {
	dir := t.TempDir()
	st, err := store.Open(filepath.Join(dir, "state"), store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	const applied = 5
	for i := range uint64(applied) {
		if _, err := st.Apply([]store.Entry{{Index: i + 1, Term: 1, Kind: store.Configuration}}); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		from, to    uint64 // the log contains these entries, all in term 2; 0 means an empty log
		index, term uint64 // index and term of the snapshot
		want        bool
	}{
		"applied":                       {from: 1, to: 9, index: 5, term: 1, want: true},
		"applied, and truncated":        {index: 4, term: 1, want: true},
		"in the log":                    {from: 4, to: 9, index: 8, term: 2, want: true},
		"in a log right behind":         {from: 6, to: 9, index: 8, term: 2, want: true},
		"the log's last":                {from: 1, to: 8, index: 8, term: 2, want: true},
		"in the log, of a newer leader": {from: 4, to: 9, index: 8, term: 3},
		"in the log, of an older one":   {from: 4, to: 9, index: 8, term: 1},
		"behind a gap":                  {from: 7, to: 9, index: 8, term: 2},
		"behind the log":                {from: 4, to: 7, index: 8, term: 2},
		"in no log":                     {index: 8, term: 2},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := raftlog.Open(t.TempDir(), raftlog.Options{})
			if err != nil {
				t.Fatal(err)
			}
			g := raftlog.NewGuard(l, raftlog.GuardOptions{})
			defer g.Close()
			for i := c.from; i > 0 && i <= c.to; i++ {
				if err := g.StoreLog(&raft.Log{Index: i, Term: 2}); err != nil {
					t.Fatal(err)
				}
			}
			f := &fsm{dir: &datadir.Dir{State: st, Log: g}}
			if got := f.covers(c.index, c.term); got != c.want {
				t.Errorf("covers(%d, %d) = %v", c.index, c.term, got)
			}
		})
	}
}

// noRepairs is a disk that has no space for another member's state.
type noRepairs struct{ disk.FS }

func (f noRepairs) MkdirAll(dir string, perm os.FileMode) error {
	if filepath.Base(dir) == "fresh" {
		return syscall.ENOSPC
	}
	return f.FS.MkdirAll(dir, perm)
}

// TestLeaderCannotApply has a leader that refuses its state, and a follower that cannot take over, because it
// has no vote.
func TestLeaderCannotApply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network, members := memnet.New(), []Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}}
		start := func(i int, cfg Config) *DB {
			cfg.Dir, cfg.ID = "data", members[i].ID
			cfg.edges().FS = noRepairs{disk.NewMem()}
			db, err := Open(onNetwork(t, network, cfg))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { db.Close() })
			return db
		}
		first := Config{InitialCluster: members[:1]}
		bridge.BootstrapOf(&first).SoleMemberMayGrow = true
		leader := start(0, first)
		if _, err := leader.AddNonvoter(t.Context(), "b", members[1].Addr); err != nil {
			t.Fatal(err)
		}
		follower := start(1, Config{Join: []string{members[0].Addr}})
		until(t, "the follower is not healthy", func() bool { return follower.Status().Health.State == Healthy })
		leader.state.Refuse(ErrCorrupt)
		until(t, "the follower is not unavailable because of the leader", func() bool {
			h := follower.Status().Health
			return h.State == Unavailable && strings.Contains(h.Reason, "the leader a cannot apply writes")
		})
	})
}

// smallDisk is a 50 MiB disk. free is its free space in MiB.
type smallDisk struct {
	disk.FS
	free *atomic.Int64
}

func (d smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: uint64(d.free.Load()) << 20, TotalBytes: 50 << 20}, nil
}

// TestBallastRecreated checks that the ballast file, which is removed when the disk is full, is
// re-created once there is space for it. Writes may succeed before that.
func TestBallastRecreated(t *testing.T) {
	var free atomic.Int64
	var log bytes.Buffer // read after Close
	cfg := Config{Dir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(&log, nil))}
	cfg.edges().FS = smallDisk{disk.Default, &free}
	db, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	set := func() error { _, err := db.Set(t.Context(), "k", nil); return err }
	until(t, "the disk is full, but writes still succeed", func() bool { return errors.Is(set(), ErrQuota) })
	free.Store(13) // the reserve is 12.5 MiB
	until(t, "there is space for writes, but they are refused", func() bool { return set() == nil })
	free.Store(40)
	until(t, "there is space for the ballast, but the file is missing", func() bool {
		_, err := os.Stat(filepath.Join(cfg.Dir, "ballast"))
		return err == nil
	})
	db.Close()
	for _, line := range []string{"the disk is nearly full", "the disk has enough free space again"} {
		if strings.Count(log.String(), line) != 1 {
			t.Errorf("the log does not contain %q exactly once:\n%s", line, &log)
		}
	}
}

// TestFollowersDisksAreFull covers the case in which the leader has plenty of space but the disks
// of a majority are nearly full. All members must then refuse writes that need space, until one of
// the disks has space again.
func TestFollowersDisksAreFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network, table := memnet.New(), []Member{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}, {ID: "c", Addr: "c:1"}}
		var dbs []*DB
		var free [3]atomic.Int64
		for i, m := range table {
			free[i].Store(40)
			cfg := onNetwork(t, network, Config{Dir: "data", ID: m.ID, InitialCluster: table})
			cfg.edges().FS = smallDisk{disk.NewMem(), &free[i]}
			db, err := Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			dbs = append(dbs, db)
		}
		set := func(i int) error { _, err := dbs[i].Set(t.Context(), "k", nil); return err }
		if err := set(0); err != nil {
			t.Fatal(err)
		}
		lead := 0
		for i, db := range dbs {
			if _, _, leads := db.node.Leader(); leads {
				lead = i
			}
		}
		b, c := (lead+1)%3, (lead+2)%3
		free[b].Store(1)
		until(t, "the leader did not learn of the full disk", func() bool {
			return dbs[lead].quota.HasFullDisk(table[b].ID)
		})
		if err := set(lead); err != nil {
			t.Errorf("one disk of three is full: %v", err)
		}
		free[c].Store(1)
		for i := range dbs {
			until(t, "two disks of three are full, but writes still succeed", func() bool { return errors.Is(set(i), ErrQuota) })
		}
		if _, err := dbs[c].Delete(t.Context(), "k"); err != nil {
			t.Errorf("Delete: %v", err)
		}
		free[c].Store(40)
		for i := range dbs {
			until(t, "a majority has space, but writes are refused", func() bool { return set(i) == nil })
		}
	})
}

// TestQuotaSingleMember tests a member without peers, first with a quota and then limited only by
// its disk. Neither limit is reached, so the test itself marks the quota as exceeded.
func TestQuotaSingleMember(t *testing.T) {
	t.Run("quota", func(t *testing.T) { testQuotaOfOne(t, 1<<50) })
	t.Run("disk", func(t *testing.T) { testQuotaOfOne(t, 0) })
}

func testQuotaOfOne(t *testing.T, limit int64) {
	ctx := t.Context()
	db, err := Open(Config{Dir: t.TempDir(), QuotaBytes: limit})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	b := serviceBackend{DB: db}
	id, err := b.OpenSession(ctx)
	if err != nil {
		t.Fatal(err)
	}
	seq := uint64(0)
	set := func(key string) session.RemoteWrite { return session.RemoteWrite{Kind: command.Set, Key: key} }
	batchOf := func(ws ...session.RemoteWrite) *session.RemoteBatch {
		seq++
		return &session.RemoteBatch{Session: id, Seq: seq, LowWater: seq - 1, Writes: ws}
	}
	again := func(old *session.RemoteBatch) *session.RemoteBatch { // copies a batch, as if it had arrived over the network again
		ws := append([]session.RemoteWrite(nil), old.Writes...)
		for i := range ws {
			ws[i].Refused = nil
		}
		return &session.RemoteBatch{Session: old.Session, Seq: old.Seq, LowWater: old.LowWater, Writes: ws}
	}
	write := func(w *session.RemoteBatch) []session.RemoteResult {
		t.Helper()
		res, err := b.Write(ctx, w)
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	// over marks the quota as exceeded and then runs call. Since the next measurement clears the mark,
	// over repeats this until call reports that it ran while the mark was set.
	over := func(call func() bool) {
		t.Helper()
		for end := time.Now().Add(30 * time.Second); ; {
			db.quota.Exceeded.Store(true)
			if call() {
				break
			}
			if time.Now().After(end) {
				t.Fatal("nothing was refused")
			}
		}
		db.quota.Exceeded.Store(false)
	}

	over(func() bool {
		_, err := db.Set(ctx, "k", nil)
		return errors.Is(err, ErrQuota) && OutcomeOf(err) == OutcomeNotDone
	})
	if _, err := db.Set(ctx, "k", nil); err != nil {
		t.Error(err)
	}

	// Retrying a batch that was already applied returns the original result.
	first := batchOf(set("a"))
	rev := write(first)[0].Revision
	over(func() bool {
		if res := write(again(first))[0]; res.Err != nil || res.Revision != rev {
			t.Fatalf("a retry of a completed batch: %+v", res)
		}
		_, err := db.Set(ctx, "b", nil)
		return errors.Is(err, ErrQuota)
	})

	// An operation that was refused stays refused, while the other operations in its batch are
	// applied.
	var refused *session.RemoteBatch
	n := 0
	over(func() bool {
		n++
		refused = batchOf(set(fmt.Sprintf("c%d", n)), session.RemoteWrite{Kind: command.Delete, Key: "a"}, session.RemoteWrite{Kind: command.Grant, Lease: LeaseID(n), TTL: time.Hour},
			session.RemoteWrite{Kind: command.Txn, Txn: kv.Txn{Then: []kv.Op{kv.SetOp("d", nil)}}})
		res := write(refused)
		if res[1].Err != nil {
			t.Fatalf("Delete: %v", res[1].Err)
		}
		return errors.Is(res[0].Err, ErrQuota) && errors.Is(res[2].Err, ErrQuota) && errors.Is(res[3].Err, ErrQuota)
	})
	for i, res := range write(again(refused)) {
		if i != 1 && (!errors.Is(res.Err, ErrQuota) || OutcomeOf(res.Err) != OutcomeNotDone) || i == 1 && res.Err != nil {
			t.Errorf("operation %d, retried when there is space: %v", i, res.Err)
		}
	}
	if _, err := db.Get(ctx, fmt.Sprintf("c%d", n)); !errors.Is(err, ErrNotFound) {
		t.Errorf("retry of a refused operation: %v", err)
	}
	for _, bytes := range []int64{-1, 1, quota.MinBytes - 1} {
		if _, err := Open(Config{Dir: t.TempDir(), QuotaBytes: bytes}); !errors.Is(err, ErrInvalidConfig) {
			t.Errorf("QuotaBytes %d: %v", bytes, err)
		}
	}
}

// newerVersion returns b as a later version of this module would write it. It raises the
// version byte at the given offset and updates the CRC-32C at the end of b.
func newerVersion(b []byte, at int) []byte {
	b = append([]byte{}, b[:len(b)-4]...)
	b[at] = 0xff
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}
