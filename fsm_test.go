package replkv

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/codec/wireerr"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/raftlog"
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
				if err := wireerr.FromStatus(wireerr.ToStatus(err)); !errors.Is(err, ErrClosed) {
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
