package service

import (
	"cmp"
	"context"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/member/session"
	"github.com/replkv/replkv/kv"
)

func (s *kvServer) Add(ctx context.Context, req *replkvv1.AddRequest) (*replkvv1.AddResponse, error) {
	w := addOf(req)
	if w.Refused != nil {
		return nil, notDone("Add", w.Refused)
	}
	opts := []kv.SetOption{kv.WithLease(w.Set.Lease)}
	if w.Set.TTL != 0 {
		opts = append(opts, kv.TTL(w.Set.TTL))
	}
	sum, err := s.b.Add(ctx, w.Key, w.Delta, opts...)
	if err != nil {
		return nil, writeError("Add", err)
	}
	return &replkvv1.AddResponse{Sum: sum}, nil
}

func addOf(req *replkvv1.AddRequest) session.RemoteWrite {
	k, keyErr := key(req.GetKey())
	lease, leaseErr := grantID(req.GetLease())
	ttl, ttlErr := setTTL(req.GetTtlMs())
	return session.RemoteWrite{Op: "Add", Key: k, Delta: req.GetDelta(), Set: kv.SetOptions{Lease: lease, TTL: ttl}, Refused: cmp.Or(keyErr, leaseErr, ttlErr)}
}
