package etcd

import (
	"context"
	"encoding/json"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/replkv/replkv"
)

// Compact deletes the history before r.Revision. Unlike replkv, etcd also keeps the events at that
// revision. Compact therefore makes replkv keep one more revision, but does not let clients read at
// it. See tooCostlyToKeep for the exception.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	if err := s.may(ctx, replkv.AccessAdmin, "Compact"); err != nil {
		return nil, err
	}
	newest, err := s.db.Revision(ctx)
	compacted := s.compacted()
	switch {
	case err != nil:
	case r.Revision > int64(newest):
		err = replkv.ErrFutureRevision
	case r.Revision < 0:
		err = replkv.ErrCompacted
	case r.Revision == compacted && compacted > 0 && !s.db.Status().QuotaExceeded, r.Revision < compacted:
		err = replkv.ErrCompacted
	case r.Revision > 1 && s.tooCostlyToKeep(ctx, replkv.Revision(r.Revision)):
		err = s.db.Compact(ctx, replkv.Revision(r.Revision))
	case r.Revision > 1:
		err = s.db.Compact(ctx, replkv.Revision(r.Revision-1))
	}
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return &pb.CompactionResponse{Header: s.header(newest)}, nil
}

// makeWatchable lets a client watch from the revision that its read is about to return. etcd's
// watch includes the events of that revision, which are gone after a restore and in the case of
// tooCostlyToKeep. To skip them would hide deletions from a client that resumes a watch. So
// makeWatchable writes the hidden key of the users again, unchanged. That creates a revision without
// visible events.
//
// If that fails, the read must still succeed, and the next one tries again.
func (s *server) makeWatchable(ctx context.Context) {
	if compacted, newest := s.store.History(); newest > compacted || !s.currentTerm().hasLeader {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, shortTimeout)
	defer cancel()
	item, err := s.db.Get(ctx, usersKey, replkv.Local())
	if errors.Is(err, replkv.ErrNotFound) {
		item.Value, err = json.Marshal(newUserTable())
	}
	if err == nil {
		_, err = s.db.Set(ctx, usersKey, item.Value, replkv.IfRevision(item.ModRevision))
	}
	if err == nil || errors.Is(err, replkv.ErrConflict) {
		s.db.Revision(ctx) // a follower may not have applied the write yet
	}
}

// keptBytes is how much data the extra revision of Compact may hold, apart from a single value.
const keptBytes = 1 << 20

// tooCostlyToKeep reports whether the events at rev cost too much to keep. They keep everything
// that rev has deleted or replaced on disk, whereas etcd frees that. Operators rely on it when they
// delete a large range and compact at the newest revision.
func (s *server) tooCostlyToKeep(ctx context.Context, rev replkv.Revision) bool {
	if s.db.Status().QuotaExceeded {
		return true
	}
	events, err := s.store.Events(ctx, rev)
	if err != nil { // the compaction fails for the same reason, or keeps the events
		return false
	}
	size := 0
	for _, e := range events {
		if e.Prev != nil {
			size += len(e.Prev.Key) + len(e.Prev.Value)
		}
	}
	return size > keptBytes && len(events) > 1
}

// Defragment returns when this member has freed the space of the compacted history. The member
// keeps serving in the meantime.
func (s *maintenanceServer) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if err := s.may(ctx, replkv.AccessAdmin, "Defragment"); err != nil {
		return nil, err
	}
	_, err := s.db.Revision(ctx) // another member may have accepted the compaction
	if err == nil {
		err = s.store.Reclaim(ctx)
	}
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	return &pb.DefragmentResponse{}, nil
}
