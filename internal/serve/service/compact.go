package service

import (
	"context"
	"errors"
	"reflect"
	"sync"

	"google.golang.org/grpc"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/audit"
	"github.com/replkv/replkv/internal/codec/command"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

// The KV service has two deprecated ways to compact: its method Compact, and an operation in a
// batch. Compaction is for operators, so both need the permission of the Cluster service on the
// same server.

// Admins records which servers have the Cluster service of one backend. The zero value is ready for
// use.
type Admins struct {
	options sync.Map // from grpc.ServiceRegistrar to the Options of RegisterAdmin
}

// identifiable reports whether s can be a map key. Otherwise it counts as a server without the
// Cluster service.
func identifiable(s grpc.ServiceRegistrar) bool { return reflect.ValueOf(s).Comparable() }

func (a *Admins) add(s grpc.ServiceRegistrar, o Options) {
	if a != nil && identifiable(s) {
		a.options.Store(s, o)
	}
}

// mayCompact returns an error unless the Cluster service on s would let the caller compact.
func (a *Admins) mayCompact(ctx context.Context, s grpc.ServiceRegistrar, log *audit.Log) error {
	var found any
	if a != nil && identifiable(s) {
		found, _ = a.options.Load(s)
	}
	var err error
	if o, ok := found.(Options); !ok {
		err = errors.New("this server does not serve operators; call Cluster.Compact on one that does")
	} else if o.Authorize != nil {
		err = o.Authorize(ctx, kv.Access{Kind: kv.AccessAdmin, Op: "Compact"})
	}
	if err != nil {
		return denied(ctx, log, kv.Access{Kind: kv.AccessAdmin, Op: "Compact"}, err)
	}
	return nil
}

func (s *kvServer) Compact(ctx context.Context, req *replkvv1.CompactRequest) (*replkvv1.CompactResponse, error) {
	if err := s.mayCompact(ctx); err != nil {
		return nil, notDone("Compact", err)
	}
	return s.cluster.Compact(ctx, req)
}

// decideCompacts refuses the compactions in a batch, unless the caller may compact.
func (s *kvServer) decideCompacts(ctx context.Context, writes []session.RemoteWrite) {
	asked := false
	var answer error
	for i := range writes {
		if w := &writes[i]; w.Kind == command.Compact && w.Refused == nil {
			if !asked {
				asked, answer = true, s.mayCompact(ctx)
			}
			w.Refused = answer
		}
	}
}
