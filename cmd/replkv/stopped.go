package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/cmd/replkv/internal/records"
	"github.com/replkv/replkv/internal/bridge"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// readable is a *cluster or a stoppedStore.
type readable interface {
	kv.KV
	leases(ctx context.Context, prefix string, opts ...kv.ScanOption) records.LeaseFinder
	Backup(context.Context, io.Writer, ...kv.ReadOption) (int64, error)
	origin(context.Context) string
}

// withData is like withClient, for a command that can also read a stopped store.
func withData(cmd *cobra.Command, do func(context.Context, readable, []string) error) *cobra.Command {
	remote := withClient(timeout, cmd, func(ctx context.Context, db *cluster, args []string) error { return do(ctx, db, args) }).RunE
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
		return do(cmd.Context(), stoppedStore{r}, args)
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
func openStopped(dir string) (*replkv.Reader, error) {
	r, err := replkv.OpenReadOnly(replkv.Config{Dir: dir})
	switch owner, noOwner := datadir.ReadOwner(disk.Default, dir); {
	case errors.Is(err, datadir.ErrNoIdentity):
		return nil, badUsage("%s is not whole: %v", dir, datadir.ErrNoIdentity)
	case errors.Is(noOwner, fs.ErrNotExist):
		return nil, badUsage("%s is not the directory of a store: give the program's Config.Dir, or the --dir of replkv serve, such as %s/1", dir, defaultParent)
	case errors.Is(err, kv.ErrDirLocked):
		return nil, fmt.Errorf("%s is in use: stop its program, or leave out --dir, and reach its port with --endpoints and %s; %s", dir, secretVariable, datadir.PortAdvice(owner.ID, defaultAddr))
	case errors.Is(err, datadir.ErrNotSingle):
		return nil, badUsage("%s %v, so it may lack writes: leave out --dir, and ask the running members with --endpoints. "+
			"If they are gone for good, make a single store of it: replkv recover --dir NEW %[1]s", dir, datadir.ErrNotSingle)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", dir, errors.Unwrap(err))
	}
	return r, nil
}

// stoppedStore adds what export and backup need to a Reader.
type stoppedStore struct{ *replkv.Reader }

func (s stoppedStore) leases(context.Context, string, ...kv.ScanOption) records.LeaseFinder {
	return records.LeasesOfState(bridge.DirectoryOf(s.Reader).State)
}

func (s stoppedStore) Backup(ctx context.Context, w io.Writer, opts ...kv.ReadOption) (int64, error) {
	info, err := s.Reader.Backup(ctx, w, opts...)
	return info.Bytes, err
}

func (s stoppedStore) origin(context.Context) string {
	opened := bridge.DirectoryOf(s.Reader)
	id := cmp.Or(opened.State.State().Lineage(), opened.Cluster())
	return hex.EncodeToString(id[:])
}

// refusesDir gives a command that writes the flag --dir, only to say what to do instead.
func refusesDir(cmd *cobra.Command) {
	dir := cmd.Flags().String("dir", "", "")
	onlyOnCommandLine(cmd.Flags().Lookup("dir"))
	cmd.Flags().Lookup("dir").Hidden = true
	cmd.Args = cobra.MatchAll(func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("dir") {
			return fmt.Errorf("--dir only reads. To change keys, stop the program, run \"replkv serve%s\", and repeat this command without --dir in another terminal", flagWords("dir", *dir))
		}
		return nil
	}, cmd.Args)
}
