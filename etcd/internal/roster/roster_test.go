package roster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"testing/synctest"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/endpoint"
)

// A member that announces itself with an outdated copy must not undo a MemberUpdate.
func TestMergeInAnyOrder(t *testing.T) {
	updated := table{"a": {Peer: peerPart{Version: 5, URLs: []string{"new"}}, About: aboutPart{Version: 1, Name: "old"}}}
	renamed := table{"a": {Peer: peerPart{Version: 1, URLs: []string{"old"}}, About: aboutPart{Version: 9, Name: "new"}}}
	rival := table{"a": {Peer: peerPart{Version: 5, URLs: []string{"another"}}}}
	want := table{"a": {Peer: updated["a"].Peer, About: renamed["a"].About}}
	for _, order := range [][]table{{updated, renamed, rival}, {rival, renamed, updated}, {renamed, updated, rival, renamed}} {
		got := table{}
		for _, other := range order {
			got.merge(other)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("merge in the order %v = %v, want %v", order, got, want)
		}
	}
}

func TestPruneKeepsMembersAndTheNewest(t *testing.T) {
	all := table{}
	for i := range maxFormer + 2 {
		all[fmt.Sprint(i)] = entry{Peer: peerPart{Version: all.next()}}
	}
	all.prune([]replkv.Member{{ID: "0"}})
	if len(all) != maxFormer+1 || all["0"].version() != 1 || all["1"].version() != 0 {
		t.Errorf("pruned table = %v, want %d entries, with member 0 at version 1 and without former member 1",
			all, maxFormer+1)
	}
}

func TestDamagedFile(t *testing.T) {
	for _, content := range []string{`{"Entries":{"a":`, `{"Entries":{"a":{"Peer":{"Version":3,"URLs":["nonsense"]}}}}`} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, FileName), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if r, err := Load(Config{Dir: dir, Log: slog.New(slog.DiscardHandler)}); err != nil || len(r.Entries) > 0 {
			t.Errorf("Load of the damaged file %s = %v, %v, want an empty roster and no error", content, r, err)
		}
	}
}

// The store's address of a member is silent, its first new URL refuses, and its second one answers.
func TestDialTriesAllURLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, _ := net.Pipe()
		listen, _ := endpoint.Parse("http://self:1")
		r := &Roster{fileContent: fileContent{Members: []replkv.Member{{ID: "a", Addr: "old:1"}}, Entries: table{"a": {Peer: peerPart{URLs: []string{"http://b:1", "http://c:1"}}}}}}
		r.cfg = Config{Listen: listen, Dial: func(ctx context.Context, u endpoint.URL) (net.Conn, error) {
			switch u.Target {
			case "old:1":
				<-ctx.Done()
			case "c:1":
				return conn, nil
			}
			return nil, errors.New("refused")
		}}
		if got, err := r.Dial(t.Context(), "old:1"); got != conn {
			t.Errorf("Dial(old:1) = %v, %v, want the connection to c:1", got, err)
		}
		if _, err := r.Dial(t.Context(), "unknown:1"); err == nil {
			t.Error("connected to another member")
		}
	})
}

// Whichever bit of the file flips, it is refused or has the same content.
func TestFlippedBits(t *testing.T) {
	want := fileContent{Entries: table{"a": {Peer: peerPart{Version: 1, URLs: []string{"http://a:2380"}}, About: aboutPart{Version: 2, Name: `a,"Sum":`}}},
		Members: []replkv.Member{{ID: "a", Addr: "a:2380"}}}
	file, _ := want.encode()
	withoutSum, _ := json.Marshal(want)
	for _, b := range [][]byte{file, withoutSum} {
		if got := new(fileContent); got.decode(b) != nil || !reflect.DeepEqual(*got, want) {
			t.Errorf("decode(%s) = %v, want %v and no error", b, got, want)
		}
	}
	for bit := range 8 * len(file) {
		b := bytes.Clone(file)
		b[bit/8] ^= 1 << (bit % 8)
		if got := new(fileContent); got.decode(b) == nil && !reflect.DeepEqual(*got, want) {
			t.Errorf("%s is accepted", b)
		}
	}
}
