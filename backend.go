package replkv

import (
	"context"
	"io"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/read"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// serviceBackend implements the client services. In addition to the DB's own methods, it provides
// those of the Cluster service and the sessions of remote clients.
type serviceBackend struct{ *DB }

func (b serviceBackend) Backup(ctx context.Context, w io.Writer, opts ...ReadOption) error {
	_, err := b.DB.Backup(ctx, w, opts...)
	return err
}

// Status extends DB.Status with the cluster's ID, and whether this member can
// currently serve a linearizable read.
func (b serviceBackend) Status(ctx context.Context) (*replkvv1.StatusResponse, error) {
	patience := b.busy.Allow(b.cfg.ElectionTimeout)
	if end, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(end)/2) // the caller needs the answer most when there is no leader
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	ready := b.caughtUp(ctx) == nil
	s, facts := b.status()
	out, cluster := s.toProto(facts), b.group.Cluster()
	out.Ready, out.Cluster, out.WantedVoters = ready, cluster[:], uint32(b.group.Wanted())
	if s.Lineage != [16]byte{} {
		out.Lineage = s.Lineage[:]
	}
	return out, nil
}

// ReadMany implements service.Backend.
func (b serviceBackend) ReadMany(ctx context.Context, keys []string, fn func(Item, error) bool, opts ...ReadOption) error {
	return b.readMany(ctx, keys, readOptions(opts), fn)
}

// LeaseKeys implements service.Backend.
func (b serviceBackend) LeaseKeys(ctx context.Context, id LeaseID, from string, limit int) ([]string, error) {
	const name = "TimeToLive"
	if from == "" {
		if err := b.await(ctx, name, &kv.ReadOptions{}); err != nil {
			return nil, err
		}
	}
	return read.FromState(ctx, b.reads, name, func() ([]string, error) { return b.state.LeaseRows().Keys(id, from, limit) }, nil)
}

// OpenSession implements service.Backend.
func (b serviceBackend) OpenSession(ctx context.Context) (session.RemoteID, error) {
	return b.writer.OpenSession(ctx)
}

// Write implements service.Backend.
func (b serviceBackend) Write(ctx context.Context, w *session.RemoteBatch) ([]session.RemoteResult, error) {
	if x := &w.Writes[0]; w.Single() && x.Kind == command.Txn && x.Refused == nil { // one that only reads needs no entry in the log
		res, err := b.Txn(ctx, x.Txn)
		return []session.RemoteResult{{DeleteResult: DeleteResult{Revision: res.Revision}, Txn: res, Err: err}}, nil
	}
	return b.writer.Write(ctx, w)
}
