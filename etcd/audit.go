package etcd

import (
	"context"
	"fmt"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/audit"
)

// This file decides which of etcd's calls appear in the audit log.

// administration lists the calls that change the cluster or its users. The store itself logs
// compactions.
var administration = []string{"AuthEnable", "AuthDisable", "UserAdd", "UserDelete", "UserChangePassword", "UserGrantRole", "UserRevokeRole",
	"RoleAdd", "RoleDelete", "RoleGrantPermission", "RoleRevokePermission", "MemberAdd", "MemberRemove", "MemberUpdate", "MemberPromote", "MoveLeader", "Defragment"}

// auditCall returns the function to call with the outcome of a call.
func (s *server) auditCall(ctx context.Context, op string, request any, user func() string) func(response any, err error) {
	alarm, _ := request.(*pb.AlarmRequest)
	if !slices.Contains(administration, op) && alarm.GetAction() == pb.AlarmRequest_GET {
		return func(response any, err error) {
			if !s.auditRefusal(ctx, op, request, err) {
				if n := s.auditBulk(ctx, op, request, response, err); n >= audit.ManyKeys {
					s.store.Bulk(ctx, "many keys read", "op", op, "count", n)
				}
			}
		}
	}
	user() // the call may end the caller's token
	args := append([]any{"op", op}, subject(request)...)
	return func(_ any, err error) {
		if !s.auditRefusal(ctx, op, request, err) {
			s.store.Administered(ctx, "administration requested", append(args, "error", err)...)
		}
	}
}

// auditRefusal reports whether err is a refusal, and logs it.
func (s *server) auditRefusal(ctx context.Context, op string, request any, err error) bool {
	if err == nil {
		return false
	}
	why := status.Convert(err)
	is := func(known error) bool { return why.Message() == status.Convert(known).Message() }
	if why.Code() != codes.PermissionDenied && why.Code() != codes.Unauthenticated && !is(rpctypes.ErrGRPCAuthFailed) && !is(rpctypes.ErrGRPCUserEmpty) &&
		(op != "Authenticate" || why.Code() != codes.Unknown) { // as for a user without a password
		return false
	}
	s.store.Refused(ctx, "call refused", slices.Concat([]any{"op", op}, subject(request), []any{"error", why.Message()})...)
	return true
}

// beginCall prepares the context of a call, and marks it as remote. user returns the name of its
// caller, or "". It looks that up only once.
func (s *server) beginCall(ctx context.Context) (_ context.Context, user func() string) {
	ctx = s.guard.expiry.beginCall(ctx)
	user = sync.OnceValue(func() string {
		u, err := s.guard.users(context.WithoutCancel(ctx), replkv.Local())
		if err != nil || !u.IsAuthEnabled() {
			return ""
		}
		if caller, err := u.caller(ctx); err == nil {
			return caller.Username
		}
		return ""
	})
	return s.store.WithUser(ctx, user), user
}

// beginOperation is like beginCall for replkv's admin service, which also accepts a password in
// place of a token.
func (s *server) beginOperation(ctx context.Context) context.Context {
	if name, _, given := basicAuth(ctx); given {
		return s.store.WithUser(ctx, func() string { return name })
	}
	ctx, _ = s.beginCall(ctx)
	return ctx
}

// subject returns the attributes for what a request is about. It names each field, so that none can
// be a password or a value.
func subject(request any) (args []any) {
	if r, ok := request.(interface{ GetName() string }); ok {
		args = append(args, "name", r.GetName())
	}
	if r, ok := request.(interface{ GetUser() string }); ok {
		args = append(args, "name", r.GetUser())
	}
	if r, ok := request.(interface{ GetRole() string }); ok {
		args = append(args, "role", r.GetRole())
	}
	if r, ok := request.(interface{ GetID() uint64 }); ok {
		args = append(args, "peer", fmt.Sprintf("%016x", r.GetID()))
	}
	if r, ok := request.(interface{ GetPeerURLs() []string }); ok {
		args = append(args, "urls", fmt.Sprint(r.GetPeerURLs()))
	}
	switch r := request.(type) {
	case *pb.AuthRoleGrantPermissionRequest:
		args = append(args, "permission", r.GetPerm().GetPermType(), "keys", keyRange(r.GetPerm().GetKey(), r.GetPerm().GetRangeEnd()))
	case *pb.MoveLeaderRequest:
		args = append(args, "peer", fmt.Sprintf("%016x", r.TargetID))
	case *pb.AlarmRequest:
		args = append(args, "action", r.Action, "alarm", r.Alarm)
	case *pb.PutRequest:
		args = append(args, "keys", keyRange(r.Key, nil))
	case ranged:
		args = append(args, "keys", keyRange(r.GetKey(), r.GetRangeEnd()))
	}
	return args
}

type ranged interface {
	GetKey() []byte
	GetRangeEnd() []byte
}

// isAll reports whether keys are all that etcd's clients can see.
func isAll(keys replkv.Range) bool { return keys.Covers(keyRange([]byte{0}, []byte{0})) }

func (s *server) auditRead(ctx context.Context, op string, keys replkv.Range) {
	s.store.Bulk(ctx, "range read", "op", op, "keys", keys)
}

// auditBulk logs a call that has read or deleted many keys. After an error, a deletion may still
// take effect, in either branch. It returns how many keys the call has read that have no line of
// their own.
func (s *server) auditBulk(ctx context.Context, op string, request, response any, err error) (read int) {
	switch r := request.(type) {
	case *pb.RangeRequest:
		res, _ := response.(*pb.RangeResponse)
		if n := len(res.GetKvs()); n >= audit.ManyKeys || (n > 0 && isAll(keyRange(r.Key, r.RangeEnd))) {
			s.auditRead(ctx, op, keyRange(r.Key, r.RangeEnd))
		} else {
			read = n
		}
	case *pb.DeleteRangeRequest:
		switch res, _ := response.(*pb.DeleteRangeResponse); {
		case len(r.RangeEnd) == 0:
		case res.GetDeleted() > 0:
			s.store.Bulk(ctx, "range deleted", slices.Concat([]any{"op", op, "deleted", res.Deleted}, subject(r))...)
		case err != nil && status.Code(err) != codes.InvalidArgument:
			s.store.Bulk(ctx, "range perhaps deleted", slices.Concat([]any{"op", op, "error", err}, subject(r))...)
		}
	case *pb.TxnRequest:
		res, _ := response.(*pb.TxnResponse)
		for i, branch := range [...][]*pb.RequestOp{r.Success, r.Failure} {
			if err == nil && res.GetSucceeded() != (i == 0) {
				continue
			}
			for j, step := range branch {
				var done *pb.ResponseOp
				if j < len(res.GetResponses()) {
					done = res.Responses[j]
				}
				switch {
				case step.GetRequestRange() != nil:
					read += s.auditBulk(ctx, op, step.GetRequestRange(), done.GetResponseRange(), err)
				case step.GetRequestDeleteRange() != nil:
					s.auditBulk(ctx, op, step.GetRequestDeleteRange(), done.GetResponseDeleteRange(), err)
				case step.GetRequestTxn() != nil:
					read += s.auditBulk(ctx, op, step.GetRequestTxn(), done.GetResponseTxn(), err)
				}
			}
		}
	}
	return read
}
