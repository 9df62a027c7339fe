package etcd

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/server/v3/auth"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
)

// This file serves the calls that operators need most when the cluster has lost its quorum.

// mayOperate is like may for an administrator. If there is no quorum, it decides by the users that
// this member has.
func (s *server) mayOperate(ctx context.Context, op string) error {
	if err := s.ask(ctx, replkv.Access{Kind: replkv.AccessAdmin, Op: op}); err != nil {
		return err
	}
	if err := s.awaitData(ctx); err != nil {
		return grpcError(ctx, err)
	}
	if s.currentTerm().hasLeader {
		brief, cancel := context.WithTimeout(ctx, shortTimeout)
		defer cancel()
		s.db.Revision(brief) // catches up if it can
	}
	return grpcError(ctx, s.guard.isRoot(ctx))
}

// isRoot returns an error unless the caller is an administrator, according to this member's state.
// Besides a token or a certificate, it accepts a password as in HTTP's basic authentication,
// because getting a token needs a quorum.
func (g *guard) isRoot(ctx context.Context) error {
	u, err := g.users(ctx, replkv.Local())
	if err != nil {
		return err
	}
	name, password, given := basicAuth(ctx)
	if !given || !u.IsAuthEnabled() {
		return u.may(ctx, replkv.Access{Kind: replkv.AccessAdmin})
	}
	if _, err := u.CheckPassword(name, password); err != nil {
		return auth.ErrAuthFailed
	}
	return u.IsAdminPermitted(&auth.AuthInfo{Username: name, Revision: u.Revision()})
}

func basicAuth(ctx context.Context) (name, password string, given bool) {
	for _, value := range metadata.ValueFromIncomingContext(ctx, "authorization") {
		if encoded, ok := strings.CutPrefix(value, "Basic "); ok {
			pair, _ := base64.StdEncoding.DecodeString(encoded)
			name, password, _ = strings.Cut(string(pair), ":")
			return name, password, true
		}
	}
	return "", "", false
}

// operations are the calls of replkv's admin service that Options.Operators allows. etcd's API has
// its own for the others, which also record the members' URLs and keep the events of a compacted
// revision.
var operations = []string{"Status", "Members", "Scrub", "AcceptData", "Backup", "Upgrade"}

func registerOperators(srv *server, s grpc.ServiceRegistrar) error {
	return srv.db.RegisterAdmin(operatorRegistrar{s, srv}, replkv.Authorize(srv.authorizeOperator))
}

func (s *server) authorizeOperator(ctx context.Context, a replkv.Access) (err error) {
	if a.Op == "Upgrade" || a.Op == "AcceptData" { // it would wait for a quorum, and meanwhile the caller could lose the role
		_, err = s.db.Revision(ctx)
	}
	if err = grpcError(ctx, err); err == nil {
		err = s.mayOperate(s.guard.expiry.beginCall(ctx), a.Op)
	}
	switch why := status.Convert(err); {
	case why.Code() == codes.Unavailable:
		return fmt.Errorf("cannot check the caller's role: %s", why.Message())
	case err != nil:
		return fmt.Errorf("%s; this call needs etcd's role root, by a certificate or with --etcd-user", why.Message())
	case !slices.Contains(operations, a.Op):
		return errors.New("this server changes members and compacts only through etcd's API: use etcdctl")
	}
	return nil
}

// operatorRegistrar names the caller's user for the audit log. It makes streams check the caller
// again before they send anything. A backup may have waited for data that is newer than the users
// at the first check.
type operatorRegistrar struct {
	grpc.ServiceRegistrar
	srv *server
}

// GetServiceInfo lets RegisterAdmin notice that the server has its service already.
func (r operatorRegistrar) GetServiceInfo() map[string]grpc.ServiceInfo {
	if server, ok := r.ServiceRegistrar.(serviceLister); ok {
		return server.GetServiceInfo()
	}
	return nil
}

func (r operatorRegistrar) RegisterService(d *grpc.ServiceDesc, service any) {
	desc := *d
	desc.Methods, desc.Streams = slices.Clone(d.Methods), slices.Clone(d.Streams)
	for i, m := range d.Methods {
		desc.Methods[i].Handler = func(service any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			return m.Handler(service, r.srv.beginOperation(ctx), decode, interceptor)
		}
	}
	for i, s := range d.Streams {
		desc.Streams[i].Handler = func(service any, stream grpc.ServerStream) error {
			return s.Handler(service, &recheckedStream{ServerStream: streamWith{stream, r.srv.beginOperation(stream.Context())}, guard: r.srv.guard})
		}
	}
	r.ServiceRegistrar.RegisterService(&desc, service)
}

type recheckedStream struct {
	grpc.ServerStream
	guard   *guard
	checked bool
}

func (s *recheckedStream) SendMsg(m any) error {
	if !s.checked {
		if err := s.guard.isRoot(s.guard.expiry.beginCall(s.Context())); err != nil {
			return fmt.Errorf("%w: %w", replkv.ErrPermissionDenied, err)
		}
		s.checked = true
	}
	return s.ServerStream.SendMsg(m)
}
