package etcd

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/auth"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
)

// etcdErrors maps errors to those that etcd's clients know. The first match is used.
var etcdErrors = []struct{ ours, etcds error }{
	{replkv.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{replkv.ErrFutureRevision, rpctypes.ErrGRPCFutureRev},
	{replkv.ErrLeaseNotFound, rpctypes.ErrGRPCLeaseNotFound},
	{replkv.ErrQuota, rpctypes.ErrGRPCNoSpace},
	{replkv.ErrTooLarge, rpctypes.ErrGRPCRequestTooLarge},
	{replkv.ErrOverloaded, rpctypes.ErrGRPCRequestTooManyRequests},
	{replkv.ErrMemberNotFound, rpctypes.ErrGRPCMemberNotFound},
	{replkv.ErrClosed, rpctypes.ErrGRPCStopped},
	{replkv.ErrNoLeader, rpctypes.ErrGRPCNoLeader},
	{context.DeadlineExceeded, rpctypes.ErrGRPCTimeout},
	{auth.ErrRootUserNotExist, rpctypes.ErrGRPCRootUserNotExist},
	{auth.ErrRootRoleNotExist, rpctypes.ErrGRPCRootRoleNotExist},
	{auth.ErrUserAlreadyExist, rpctypes.ErrGRPCUserAlreadyExist},
	{auth.ErrUserEmpty, rpctypes.ErrGRPCUserEmpty},
	{auth.ErrUserNotFound, rpctypes.ErrGRPCUserNotFound},
	{auth.ErrRoleAlreadyExist, rpctypes.ErrGRPCRoleAlreadyExist},
	{auth.ErrRoleNotFound, rpctypes.ErrGRPCRoleNotFound},
	{auth.ErrRoleEmpty, rpctypes.ErrGRPCRoleEmpty},
	{auth.ErrAuthFailed, rpctypes.ErrGRPCAuthFailed},
	{auth.ErrPermissionNotGiven, rpctypes.ErrGRPCPermissionNotGiven},
	{auth.ErrPermissionDenied, rpctypes.ErrGRPCPermissionDenied},
	{auth.ErrRoleNotGranted, rpctypes.ErrGRPCRoleNotGranted},
	{auth.ErrPermissionNotGranted, rpctypes.ErrGRPCPermissionNotGranted},
	{auth.ErrAuthNotEnabled, rpctypes.ErrGRPCAuthNotEnabled},
	{auth.ErrInvalidAuthToken, rpctypes.ErrGRPCInvalidAuthToken},
	{auth.ErrInvalidAuthMgmt, rpctypes.ErrGRPCInvalidAuthMgmt},
}

// grpcError converts err to the error that etcd would return.
func grpcError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		if cause, ok := status.FromError(context.Cause(ctx)); ok { // see limit
			return cause.Err()
		}
		return status.FromContextError(ctx.Err()).Err()
	}
	if _, ok := status.FromError(err); ok { // already one of etcd's errors
		return err
	}
	for _, e := range etcdErrors {
		if !errors.Is(err, e.ours) {
			continue
		}
		if e.ours == replkv.ErrTooLarge || e.ours == replkv.ErrOverloaded {
			return &limitError{e.etcds, err}
		}
		return e.etcds
	}
	if errors.Is(err, replkv.ErrUpgradeNeeded) {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	return status.Error(codes.Unknown, err.Error())
}
