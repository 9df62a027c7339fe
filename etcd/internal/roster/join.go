package roster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/internal/base/quote"
	"github.com/replkv/replkv/internal/rpc/secret"
)

// Join returns the ID and the token with which a new member at urls joins the cluster of others. It
// waits until one of them answers.
//
// An operator must have added the member. It gets its ID and the token from the cluster, because
// etcdctl prints neither as a setting.
func (r *Roster) Join(ctx context.Context, others []replkv.Member, urls endpoint.List, token string) (id, clusterToken string, err error) {
	response, err := r.askAny(ctx, others, message{URLs: urls.Texts(), TokenHash: secret.TokenHash(token)})
	if err != nil {
		return "", "", err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Entries.merge(response.Entries)
	id = response.Entries.at(response.Members, urls)
	etcdctl := "etcdctl" + response.endpoints(id)
	add := fmt.Sprintf("%s member add --peer-urls %s -- %s", etcdctl, quote.ShellWord(strings.Join(urls.Texts(), ",")), quote.ShellWord(r.cfg.Name))
	switch {
	case id == "":
		return "", "", fmt.Errorf("the cluster has no member at %s, so you must add it first. With your credentials for etcdctl, run: %s", urls, add)
	case response.TokenHash == [16]byte{}:
		return "", "", fmt.Errorf("the cluster already has member %s at %s, and another --initial-cluster-token: check --initial-cluster, "+
			"or run, with your credentials for etcdctl: %s member remove %x && %s", id, urls, etcdctl, Number(id), add)
	}
	return id, secret.TokenFor(response.TokenHash, token), nil
}

// endpoints returns etcdctl's flag for the members in a response, except one. It begins with a
// space.
func (m *message) endpoints(except string) string {
	var urls []string
	for _, member := range m.Members {
		if member.ID != except && !member.Nonvoter {
			urls = append(urls, m.Entries[member.ID].About.ClientURLs...)
		}
	}
	if len(urls) == 0 {
		return ""
	}
	return " --endpoints " + quote.ShellWord(strings.Join(urls, ","))
}

// welcome answers a member that wants to join. The response has the token's hash only if the
// caller knows it already, or has the URLs of an added member that has not started.
func (r *Roster) welcome(ctx context.Context, request message) (message, error) {
	if err := r.current(ctx); err != nil { // the caller must find itself if it has just been added
		return message{}, err
	}
	response := message{From: r.self.ID, Entries: r.copy(), Members: r.members()}
	urls, _ := endpoint.ParseList(request.URLs) // invalid URLs belong to no member
	if hash := secret.TokenHash(r.self.Token); request.TokenHash == hash || response.Entries[response.Entries.at(response.Members, urls)].awaited() {
		response.TokenHash = hash
	}
	return response, nil
}

func (r *Roster) askAny(ctx context.Context, others []replkv.Member, request message) (message, error) {
	for warned := (time.Time{}); ; {
		var failed error
		for _, m := range others {
			asking, cancel := context.WithTimeout(ctx, exchangeTimeout)
			response, err := r.ask(asking, m, request)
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
		case <-time.After(timeout):
		}
	}
}
