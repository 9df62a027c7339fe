package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/store/disk"
)

// readable is a *cluster or a *stoppedStore.
type readable interface {
	kv.KV
	leaseLister
	Backup(context.Context, io.Writer, ...kv.ReadOption) (int64, error)
	origin(context.Context) string
}

// withData is like withClient, for a command that can also read a stopped store.
func withData(cmd *cobra.Command, do func(context.Context, readable, []string) error) *cobra.Command {
	remote := withClient(patience, cmd, func(ctx context.Context, db *cluster, args []string) error { return do(ctx, db, args) }).RunE
	dir := cmd.Flags().String("dir", "", "read the `directory` of a stopped single store, without changing it")
	onlyOnCommandLine(cmd.Flags().Lookup("dir"))
	cmd.Args = cobra.MatchAll(cmd.Args, func(cmd *cobra.Command, _ []string) error { // this runs before the environment is read
		if cmd.Flags().Changed("dir") && (*dir == "" || cmd.Flags().Changed("endpoints")) {
			return errors.New("--dir needs a directory, and cannot be combined with --endpoints")
		}
		return nil
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("dir") {
			return remote(cmd, args)
		}
		r, err := openStopped(*dir)
		if err != nil {
			return err
		}
		defer r.Close()
		state, err := r.State(cmd.Context())
		if err != nil {
			return fmt.Errorf("%s: %w", *dir, err)
		}
		defer state.Close()
		return do(cmd.Context(), &stoppedStore{state: state, cluster: r.Cluster()}, args)
	}
	return cmd
}

// localFlag adds --local to a command that reads keys.
func localFlag(cmd *cobra.Command) *bool {
	local := cmd.Flags().Bool("local", false, "read the state of the member that answers, which needs no quorum, but may be stale")
	onlyOnCommandLine(cmd.Flags().Lookup("local"))
	return local
}

// openStopped says what to do instead if it cannot open dir.
func openStopped(dir string) (*datadir.Reader, error) {
	r, err := datadir.OpenReader(disk.Default, dir)
	switch owner, noOwner := datadir.ReadOwner(disk.Default, dir); {
	case errors.Is(err, datadir.ErrNoIdentity):
		return nil, badUsage("%s is not whole: %v", dir, datadir.ErrNoIdentity)
	case errors.Is(noOwner, fs.ErrNotExist):
		return nil, badUsage("%s is not the directory of a store: give the program's Config.Dir, or the --dir of replkv serve, such as %s/1", dir, defaultParent)
	case errors.Is(err, kv.ErrDirLocked):
		return nil, fmt.Errorf("%s is in use: stop its program, or leave out --dir, and reach its port with --endpoints and %s; %s", dir, secretVariable, datadir.PortAdvice(owner.ID, defaultAddr))
	case errors.Is(err, datadir.ErrNotSingle):
		return nil, badUsage("%s %v, so it may lack writes: leave out --dir, and ask the running members with --endpoints. "+
			"If they are gone for good, make a single store of it: replkv recover --dir NEW %[1]s", dir, err)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	return r, nil
}

// stoppedStore reads a state directly. No member runs, so nothing expires or is compacted.
type stoppedStore struct {
	kv.KV   // nil: kv.List takes a whole KV, but only scans
	state   *store.Store
	cluster [16]byte
}

func (s *stoppedStore) Get(_ context.Context, key string, opts ...kv.GetOption) (kv.Item, error) {
	if err := kv.Key(key).Validate(); err != nil {
		return kv.Item{}, err
	}
	var o kv.ReadOptions
	for _, opt := range opts {
		opt.ApplyGet(&o)
	}
	return s.state.Get(key, o.Revision)
}

// Scan only goes forwards, like the commands.
func (s *stoppedStore) Scan(ctx context.Context, r kv.Range, opts ...kv.ScanOption) iter.Seq2[kv.Item, error] {
	var o kv.ScanOptions
	for _, opt := range opts {
		opt.ApplyScan(&o)
	}
	page := store.Page{Revision: o.Revision, Limit: o.Limit, KeysOnly: o.KeysOnly, MaxBytes: 1 << 20}
	return func(yield func(kv.Item, error) bool) {
		for rest, n := r, 0; ; {
			items, _, more, err := s.state.Scan(rest, page)
			if err = cmp.Or(err, ctx.Err()); err != nil {
				yield(kv.Item{}, err)
				return
			}
			for _, item := range items {
				if n++; !yield(item, nil) || n == o.Limit {
					return
				}
			}
			if !more {
				return
			}
			rest = rest.After(items[len(items)-1].Key)
		}
	}
}

func (s *stoppedStore) Leases(context.Context) (all []kv.LeaseInfo, _ error) {
	for _, l := range s.state.Leases() {
		all = append(all, kv.LeaseInfo{ID: l.ID, TTL: l.TTL, Remaining: l.Remaining})
	}
	return all, nil
}

func (s *stoppedStore) Backup(ctx context.Context, w io.Writer, _ ...kv.ReadOption) (int64, error) {
	c, err := s.state.Checkpoint()
	if err != nil {
		return 0, err
	}
	defer c.Close()
	r := c.Reader(s.cluster)
	defer r.Close()
	return io.Copy(w, &interruptible{ctx, r})
}

func (s *stoppedStore) origin(context.Context) string {
	id := cmp.Or(s.state.State().Lineage(), s.cluster)
	return hex.EncodeToString(id[:])
}
