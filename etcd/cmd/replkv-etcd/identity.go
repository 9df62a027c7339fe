package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/etcd/internal/endpoint"
	"github.com/replkv/replkv/etcd/internal/roster"
	"github.com/replkv/replkv/internal/base/quote"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/rpc/peerlist"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/store/disk"
)

// identify returns the store's configuration. As in etcd, the --initial-* flags decide who this
// member is only while its directory is empty.
func (o *options) identify(ctx context.Context, known *roster.Roster, log *slog.Logger) (replkv.Config, error) {
	owner, err := datadir.ReadOwner(disk.Default, o.dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return o.firstStart(ctx, known, nil, log)
	case err != nil:
		return replkv.Config{}, err
	case !owner.Begun:
		return o.firstStart(ctx, known, &owner, log)
	}
	return o.restart(ctx, known, owner, log)
}

// firstStart configures a member that bootstraps or joins a cluster. owner is set if an earlier attempt
// has created the directory.
func (o *options) firstStart(ctx context.Context, known *roster.Roster, owner *datadir.Owner, log *slog.Logger) (cfg replkv.Config, err error) {
	members, err := o.members()
	if err != nil {
		return cfg, err
	}
	if cfg, err = o.config(members, log); err != nil {
		return cfg, err
	}
	var all []replkv.Member
	for _, m := range members {
		if err := o.checkPeerSchemes(m.urls...); err != nil {
			return cfg, err
		}
		known.Guess(m.ID, m.name, m.urls)
		all = append(all, m.Member)
	}
	switch {
	case o.forceNew && len(members) > 1:
		return cfg, errors.New("--force-new-cluster asks for a cluster with one member, but --initial-cluster has several")
	case o.state == "existing" && len(members) == 1:
		return cfg, fmt.Errorf("--initial-cluster-state is existing, but %s has no data and --initial-cluster has no other member to join", o.dir)
	case owner != nil:
		cfg.ID, cfg.ClusterToken = owner.ID, secret.TokenFor(owner.TokenHash, o.token)
	case o.state == "existing":
		if cfg.ID, cfg.ClusterToken, err = known.Join(ctx, all[1:], members[0].urls, o.token); err != nil {
			return cfg, err
		}
	}
	known.Begin(cfg.ID, members[0].urls, o.advertisePeer.List)
	return cfg, nil
}

// restart configures a member whose directory belongs to a cluster.
func (o *options) restart(ctx context.Context, known *roster.Roster, owner datadir.Owner, log *slog.Logger) (replkv.Config, error) {
	cfg, err := o.tuning(log)
	if err != nil {
		return cfg, err
	}
	if err := o.checkForceNew(known, secret.TokenFor(owner.TokenHash, o.token)); err != nil {
		return cfg, err
	}
	for _, name := range o.discovery {
		log.Info("ignoring a setting of etcd, because this member already has data", "setting", name)
	}
	cfg.ID, cfg.ClusterToken = owner.ID, secret.TokenFor(owner.TokenHash, o.token)
	listed, _ := parseCluster(o.cluster, o.token) // only helps to find members that have all moved
	for _, m := range listed {
		known.Guess(m.ID, m.name, m.urls)
		if peerlist.CheckAddr(m.Addr) == nil {
			cfg.Join = append(cfg.Join, m.Addr)
		}
	}
	known.CatchUp(ctx, owner.ID, owner.Cluster)
	urls, err := o.ownURLs(known, owner, listed)
	if err != nil {
		return cfg, err
	}
	cfg.Addr = urls[0].Addr()
	return cfg, o.checkPeerSchemes(urls...)
}

// ownURLs returns the peer URLs of a member that has data.
func (o *options) ownURLs(known *roster.Roster, owner datadir.Owner, listed []member) (endpoint.List, error) {
	var advertised endpoint.List
	if o.advertisePeer.given {
		advertised = o.advertisePeer.List
	}
	if urls := known.Locate(owner.ID, advertised); urls != nil {
		return urls, nil
	}
	// The directory has no roster, because an earlier release, import or replkv recover has written
	// it.
	urls := o.advertisePeer.List
	if i := slices.IndexFunc(listed, func(m member) bool { return m.ID == owner.ID }); i >= 0 && advertised == nil {
		urls = listed[i].urls
	} else if advertised == nil && roster.ID(urls, o.token) != owner.ID {
		info, err := replkv.Inspect(replkv.Config{Dir: o.dir})
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(info.Members, func(m replkv.Member) bool { return m.ID == owner.ID })
		if i < 0 {
			return nil, fmt.Errorf("%s does not record the peer URL of member %s: set --initial-advertise-peer-urls for this start", o.dir, owner.ID)
		}
		urls = endpoint.List{o.listenPeer.List[0].At(info.Members[i].Addr)}
	}
	known.Begin(owner.ID, urls, advertised)
	return urls, nil
}

// checkForceNew accepts --force-new-cluster only where it has nothing to do.
func (o *options) checkForceNew(known *roster.Roster, token string) error {
	if !o.forceNew {
		return nil
	}
	members := len(known.List())
	if members == 0 {
		info, err := replkv.Inspect(replkv.Config{Dir: o.dir})
		if err != nil {
			return err
		}
		members = len(info.Members)
	}
	if members != 1 {
		recovered := filepath.Clean(o.dir) + ".recovered"
		return fmt.Errorf("--force-new-cluster is not supported for a cluster with other members, whose writes it could lose. Remove the flag, or "+
			"start with%s after you have run: replkv recover --insecure%s%s -- %s",
			quote.Flag("data-dir", recovered), quote.Flag("cluster-token", token), quote.Flag("dir", recovered), quote.ShellWord(o.dir))
	}
	return nil
}
