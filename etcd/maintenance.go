package etcd

import (
	"cmp"
	"context"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/api/v3/version"

	"github.com/replkv/replkv"
)

type maintenanceServer struct {
	*server
	pb.UnsafeMaintenanceServer
}

func (s *maintenanceServer) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	if err := s.may(ctx, replkv.AccessRead, "Status"); err != nil {
		return nil, err
	}
	st := s.db.Status()
	resp := &pb.StatusResponse{Header: s.header(st.Revision), Version: version.Version, StorageVersion: storageVersion(),
		DbSize: st.StateBytes, DbSizeInUse: st.StateBytes, DbSizeQuota: st.QuotaBytes,
		RaftIndex: st.CommitIndex, RaftAppliedIndex: st.AppliedIndex, RaftTerm: st.Term, DowngradeInfo: &pb.DowngradeInfo{}}
	if st.LeaderID != "" {
		resp.Leader = memberID(st.LeaderID)
	} else {
		resp.Errors = append(resp.Errors, "etcdserver: no leader")
	}
	for _, m := range st.Members {
		resp.IsLearner = resp.IsLearner || (m.ID == st.ID && m.Nonvoter)
	}
	for _, a := range s.alarms(&st) {
		resp.Errors = append(resp.Errors, a.String())
	}
	return resp, nil
}

// storageVersion returns the version without the patch number, as etcd does.
func storageVersion() string {
	return version.Version[:strings.LastIndexByte(version.Version, '.')] + ".0"
}

// alarms returns this member's alarms, which clear by themselves. NOSPACE means that it refuses
// writes. That one names the leader, whose space decides, so that all members return the same
// alarm.
func (s *maintenanceServer) alarms(st *replkv.Status) (out []*pb.AlarmMember) {
	if st.QuotaExceeded {
		out = append(out, &pb.AlarmMember{MemberID: memberID(cmp.Or(st.LeaderID, st.ID)), Alarm: pb.AlarmType_NOSPACE})
	}
	if s.store.Corruption() != nil {
		out = append(out, &pb.AlarmMember{MemberID: memberID(st.ID), Alarm: pb.AlarmType_CORRUPT})
	}
	return out
}

func (s *maintenanceServer) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	kind := replkv.AccessAdmin
	if r.Action == pb.AlarmRequest_GET {
		kind = replkv.AccessRead
	}
	if err := s.may(ctx, kind, "Alarm"); err != nil {
		return nil, err
	}
	st := s.db.Status()
	resp := &pb.AlarmResponse{Header: s.header(st.Revision)}
	switch r.Action {
	case pb.AlarmRequest_GET:
		resp.Alarms = slices.DeleteFunc(s.alarms(&st), func(a *pb.AlarmMember) bool { return r.Alarm != pb.AlarmType_NONE && a.Alarm != r.Alarm })
	case pb.AlarmRequest_DEACTIVATE: // nothing to do, because alarms clear by themselves
	default:
		return nil, unimplemented("an alarm cannot be raised by a client")
	}
	return resp, nil
}

func (s *maintenanceServer) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	kv, err := s.HashKV(ctx, &pb.HashKVRequest{})
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: kv.Header, Hash: kv.Hash}, nil
}

// HashKV returns a hash of all items at a revision. Members with the same data return the same
// hash.
func (s *maintenanceServer) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	if err := s.may(ctx, replkv.AccessAdmin, "HashKV"); err != nil {
		return nil, err
	}
	newest, err := s.revision(ctx)
	rev := r.Revision
	switch {
	case err != nil:
	case rev == 0 || rev == int64(newest):
		rev = int64(newest)
	case rev > int64(newest):
		err = replkv.ErrFutureRevision
	case rev < s.compacted():
		err = replkv.ErrCompacted
	}
	if err != nil {
		return nil, grpcError(ctx, err)
	}
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	for item, err := range s.past(ctx, rev)(replkv.All()) {
		if err != nil {
			return nil, grpcError(ctx, err)
		}
		var b []byte
		for _, n := range []int64{int64(len(item.Key)), int64(len(item.Value)), int64(item.CreateRevision), int64(item.ModRevision), item.Version, int64(item.Lease)} {
			b = binary.BigEndian.AppendUint64(b, uint64(n))
		}
		sum.Write(append(append(b, item.Key...), item.Value...))
	}
	return &pb.HashKVResponse{Header: s.header(newest), Hash: sum.Sum32(), CompactRevision: s.compacted(), HashRevision: rev}, nil
}

func (s *maintenanceServer) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if err := s.may(ctx, replkv.AccessAdmin, "MoveLeader"); err != nil {
		return nil, err
	}
	if st := s.db.Status(); st.LeaderID != st.ID {
		return nil, rpctypes.ErrGRPCNotLeader
	}
	id, err := s.find(r.TargetID)
	if err != nil {
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	if err := s.db.TransferLeadership(ctx, id); err != nil {
		return nil, grpcError(ctx, err)
	}
	return &pb.MoveLeaderResponse{}, nil
}

func (s *maintenanceServer) Downgrade(context.Context, *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	return nil, unimplemented("there is no older version to downgrade to")
}
