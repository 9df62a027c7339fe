package roster

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/testkit/process"
)

func urlsOf(t *testing.T, texts ...string) endpoint.List {
	t.Helper()
	urls, err := endpoint.ParseList(texts)
	if err != nil {
		t.Fatal(err)
	}
	return urls
}

// listen returns a port and its URL.
func listen(t *testing.T) (net.Listener, endpoint.List) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l, urlsOf(t, "http://"+l.Addr().String())
}

func empty(t *testing.T, own endpoint.List) *Roster {
	t.Helper()
	r, err := Load(Config{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler), Listen: own[0], Check: func(endpoint.URL) error { return nil },
		Dial: func(ctx context.Context, u endpoint.URL) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", u.Target)
		}})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// initialMember returns the roster of a running cluster with one member, whose ID is a.
func initialMember(t *testing.T) (*Roster, replkv.Member) {
	t.Helper()
	l, urls := listen(t)
	r, self := empty(t, urls), replkv.Member{ID: "a", Addr: urls[0].Addr()}
	r.Begin(self.ID, urls, urls)
	cfg := replkv.Config{Dir: r.cfg.Dir, ID: self.ID, Addr: self.Addr, ClusterToken: "mine", InitialCluster: []replkv.Member{self}, InsecurePeers: true,
		ElectionTimeout: 100 * time.Millisecond}
	bridge.BootstrapOf(&cfg).SoleMemberMayGrow = true // as in replkv-etcd
	db, err := replkv.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	r.Attach(db, Self{ID: self.ID, Name: "first", Token: "mine", ClientURLs: []string{"http://127.0.0.1:1"}})
	s := grpc.NewServer()
	r.Register(s)
	go s.Serve(l)
	t.Cleanup(s.Stop)
	if err := db.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r, self
}

func TestExchangeRefuses(t *testing.T) {
	r, self := initialMember(t)
	cluster, before := r.db.Status().Cluster, fmt.Sprint(r.copy())
	moved := peerPart{Version: 9, URLs: []string{"http://127.0.0.1:2"}}
	for what, request := range map[string]message{
		"no URL":          {Cluster: cluster, From: "a", Entries: table{"a": {Peer: peerPart{Version: 9}}}},
		"not a URL":       {Cluster: cluster, From: "a", Entries: table{"a": {Peer: peerPart{Version: 9, URLs: []string{"nonsense"}}}}},
		"last version":    {Cluster: cluster, From: "a", Entries: table{"b": {About: aboutPart{Version: math.MaxUint64}}}},
		"long name":       {Cluster: cluster, From: "a", Entries: table{"b": {About: aboutPart{Version: 9, Name: strings.Repeat("x", 1<<20)}}}},
		"long ID":         {Cluster: cluster, From: "a", Entries: table{strings.Repeat("b", 1<<20): {Peer: moved}}},
		"not a member":    {Cluster: cluster, From: "removed", Entries: table{"a": {Peer: moved}}},
		"another cluster": {Cluster: [16]byte{1}, From: "a", Entries: table{"a": {Peer: moved}}},
	} {
		if _, err := r.ask(t.Context(), self, request); err == nil {
			t.Errorf("%s: accepted", what)
		}
	}
	if after := fmt.Sprint(r.copy()); after != before {
		t.Errorf("the roster has changed to %.200s", after)
	}
	if _, err := r.ask(t.Context(), self, message{Cluster: cluster, From: "a", Entries: table{"a": {Peer: moved}}}); err != nil {
		t.Errorf("a valid change: %v", err)
	}
}

// The token admits any new member, so only one that an operator has added may get it from the
// cluster.
func TestWhoGetsTheToken(t *testing.T) {
	r, self := initialMember(t)
	if response, err := r.ask(t.Context(), self, message{}); err != nil || response.TokenHash != [16]byte{} {
		t.Errorf("any caller gets the token: %x, %v", response.TokenHash, err)
	}
	join := func(urls endpoint.List) (string, error) {
		id, _, err := empty(t, urls).Join(t.Context(), []replkv.Member{self}, urls, "another")
		return id, err
	}
	if id, err := join(urlsOf(t, "http://"+self.Addr)); err == nil {
		t.Errorf("a member of another cluster with the same URL joins as %s", id)
	}
	addr, err := process.ReserveAddr()
	if err != nil {
		t.Fatal(err)
	}
	urls := urlsOf(t, "http://"+addr)
	added, err := r.Add(t.Context(), urls.Texts(), true)
	if err != nil {
		t.Fatal(err)
	}
	if id, err := join(urls); err != nil || Number(id) != added.ID {
		t.Errorf("an added member: got %s, %v, want %x", id, err, added.ID)
	}
}

// A member is removed while it is down, and added again with the same URL and so the same ID. If it
// starts with its old directory by mistake, it must still be able to join with an empty one.
func TestOldDirectoryLeavesNewEntryAlone(t *testing.T) {
	r, self := initialMember(t)
	for range 2 {
		if err := r.merge(table{self.ID: {About: aboutPart{Version: 9}}}); err != nil || !r.copy()[self.ID].awaited() {
			t.Errorf("entries after the merge = %v, %v, want this member's entry to remain awaited", r.copy(), err)
		}
	}
}
