package cluster_test

//lint:file-ignore SA1019 these tests are about deprecated names

import (
	"context"
	"errors"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/codec/wireerr"
	"github.com/replkv/replkv/replkvtest"
)

func TestIsPeerMethodFunction(t *testing.T) {
	const peerMethod = "/RaftTransport/RequestVote"
	want := func(when string, want bool) {
		t.Helper()
		if got := replkv.IsPeerMethod(peerMethod); got != want {
			t.Errorf("%s: IsPeerMethod = %v, want %v", when, got, want)
		}
	}
	open := func(cfg replkv.Config) *replkv.DB {
		t.Helper()
		cfg.Dir, cfg.ID = t.TempDir(), "a"
		if cfg.InsecurePeers {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			cfg.Listener, cfg.Addr = l, l.Addr().String()
			cfg.InitialCluster = []replkv.Member{{ID: cfg.ID, Addr: cfg.Addr}}
		}
		db, err := replkv.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { db.Close() })
		return db
	}
	open(replkv.Config{})
	want("with a store without peers", true)
	if replkv.IsPeerMethod(replkvv1.KV_Get_FullMethodName) {
		t.Error("IsPeerMethod is true for a method for clients")
	}
	a, b := open(replkv.Config{InsecurePeers: true}), open(replkv.Config{InsecurePeers: true})
	want("with two insecure stores", false)
	a.Close()
	a.Close()
	want("with one insecure store", false)
	b.Close()
	want("after both were closed", true)
}

func compactOperation(rev int64) *replkvv1.WriteOperation {
	return &replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_Compact{Compact: &replkvv1.CompactRequest{Revision: rev}}}
}

func compactByMethod(ctx context.Context, conn *grpc.ClientConn, rev int64) error {
	return conn.Invoke(ctx, "/replkv.v1.KV/Compact", &replkvv1.CompactRequest{Revision: rev}, new(replkvv1.CompactResponse))
}

func compactByBatch(ctx context.Context, conn *grpc.ClientConn, rev int64) error {
	c := replkvv1.NewKVClient(conn)
	session, err := c.OpenSession(ctx, &replkvv1.OpenSessionRequest{})
	if err != nil {
		return err
	}
	req := &replkvv1.WriteRequest{Session: session.GetSession(), Seq: 1, Operations: []*replkvv1.WriteOperation{compactOperation(rev)}}
	var res *replkvv1.WriteResponse
	for range 2 { // a retry must return the first result
		if res, err = c.Write(ctx, req); err != nil {
			return err
		}
	}
	s := status.New(codes.OK, "").Proto()
	if err := proto.Unmarshal(res.GetResults()[0].GetError(), s); err != nil {
		return err
	}
	return status.ErrorProto(s)
}

// uncomparable is a wrapper for a server that cannot be a map key.
type uncomparable struct {
	*grpc.Server
	_ []int
}

func TestCompactInKVService(t *testing.T) {
	noAdmin := replkv.Authorize(func(_ context.Context, a replkv.Access) error {
		if a.Kind == replkv.AccessAdmin {
			return errors.New("not an operator")
		}
		return nil
	})
	for _, c := range []struct {
		name    string
		mount   func(*replkv.DB, *grpc.Server) error
		allowed bool
	}{
		{"both services", func(db *replkv.DB, s *grpc.Server) error {
			return errors.Join(db.RegisterClient(s), db.RegisterAdmin(s))
		}, true},
		{"only the Authorize for clients refuses", func(db *replkv.DB, s *grpc.Server) error {
			return errors.Join(db.RegisterAdmin(s), db.RegisterClient(s, noAdmin))
		}, true},
		{"the Authorize for operators refuses", func(db *replkv.DB, s *grpc.Server) error {
			return errors.Join(db.RegisterClient(s), db.RegisterAdmin(s, noAdmin))
		}, false},
		{"operators have another server", func(db *replkv.DB, s *grpc.Server) error {
			other := grpc.NewServer()
			defer other.Stop()
			return errors.Join(db.RegisterClient(s), db.RegisterAdmin(other))
		}, false},
		{"a wrapper that cannot be compared", func(db *replkv.DB, s *grpc.Server) error {
			return errors.Join(db.RegisterClient(uncomparable{Server: s}), db.RegisterAdmin(uncomparable{Server: s}))
		}, false},
	} {
		for way, compact := range map[string]func(context.Context, *grpc.ClientConn, int64) error{"method": compactByMethod, "batch": compactByBatch} {
			t.Run(c.name+"/"+way, func(t *testing.T) {
				ctx := t.Context()
				db := replkvtest.Open(t)
				srv := grpc.NewServer()
				var rev replkv.Revision
				l, err := net.Listen("tcp", "127.0.0.1:0")
				for i := 0; i < 3 && err == nil; i++ {
					rev, err = db.Set(ctx, "k", nil)
				}
				if err := errors.Join(err, c.mount(db, srv)); err != nil {
					t.Fatal(err)
				}
				go srv.Serve(l)
				defer srv.Stop()
				conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				try := func(rev replkv.Revision, want error) {
					t.Helper()
					err := compact(ctx, conn, int64(rev))
					if err != nil {
						err = wireerr.FromStatus(err)
					}
					if !errors.Is(err, want) {
						t.Errorf("compacting at %d: got %v, want %v", rev, err, want)
					}
				}
				if c.allowed {
					try(rev, nil)
					try(rev, replkv.ErrCompacted)
					try(rev+1, replkv.ErrFutureRevision)
					try(0, replkv.ErrInvalidArgument)
				} else {
					try(rev, replkv.ErrPermissionDenied)
				}
				if _, err := db.Get(ctx, "k", replkv.AtRevision(rev-1)); errors.Is(err, replkv.ErrCompacted) != c.allowed {
					t.Errorf("reading the history: %v", err)
				}
			})
		}
	}
}
