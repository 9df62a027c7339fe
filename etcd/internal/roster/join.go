package roster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/datadir"
)

// Join returns the ID and the token with which a new member at urls joins the cluster of others. It waits
// until one of them answers.
//
// A member that an operator has added gets its ID and the token from the cluster, because etcdctl prints
// neither as a setting. Any other member keeps its own token, so it cannot join another cluster by accident.
func (r *Roster) Join(ctx context.Context, others []replkv.Member, urls endpoint.List, token string) (id, clusterToken string, err error) {
	response, err := r.askAny(ctx, others)
	if err != nil {
		return "", "", err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Entries.merge(response.Entries)
	if id := response.Entries.at(response.Members, urls); id != "" {
		return id, datadir.TokenFor(response.TokenHash, token), nil
	}
	if response.TokenHash != [16]byte{} && response.TokenHash != datadir.TokenHash(token) { // before the directory records the token
		return "", "", fmt.Errorf("the cluster has no member at %s and another --initial-cluster-token: run etcdctl member add first, or set that token", urls)
	}
	id = freeID(response.Members, urls, token)
	r.moveLocked(id, urls) // a former member with this ID may have had other URLs
	return id, token, nil
}

func (r *Roster) askAny(ctx context.Context, others []replkv.Member) (message, error) {
	for warned := (time.Time{}); ; {
		var failed error
		for _, m := range others {
			asking, cancel := context.WithTimeout(ctx, exchangeTimeout)
			response, err := r.ask(asking, m, message{})
			cancel()
			if err == nil {
				return response, nil
			}
			failed = errors.Join(failed, fmt.Errorf("%s: %w", m.Addr, err))
		}
		if ctx.Err() == nil && time.Since(warned) > time.Minute {
			warned = time.Now()
			r.cfg.Log.Warn("cannot join yet, because no member in --initial-cluster answers", "error", failed)
		}
		select {
		case <-ctx.Done():
			return message{}, ctx.Err()
		case <-time.After(patience):
		}
	}
}
