package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/cli"
	"github.com/replkv/replkv/internal/upkeep/health"
	"github.com/replkv/replkv/kv"
)

func (a *app) backupCommand() *cobra.Command {
	var local bool
	var keys cli.Keys
	cmd := withData(&cobra.Command{
		Use: "backup FILE", Args: cobra.ExactArgs(1),
		Short: "Write all data to a file without stopping the cluster",
		Long: `Write all data, as of one revision, to a file. The cluster keeps working. The file gets its name
only when it is complete, synced and verified. FILE may also be "-" for stdout, a pipe or a device.
The backup is then written into it, and is not verified.
With --encrypt-to, only the checksums are verified, because no plain text may reach a disk.`,
		Example: `  replkv backup monday.backup
  replkv backup monday.backup.age --encrypt-to age1...
  replkv backup --local last-resort.backup -e 10.0.0.2:7000 --insecure   # without a quorum`,
	}, func(ctx context.Context, db readable, args []string) error {
		var opts []kv.ReadOption
		if local {
			opts = append(opts, kv.Local())
		}
		cipher, err := keys.Cipher(remote)
		if err != nil {
			return err
		}
		sealed, verify := &sealedBackup{cipher: cipher}, replkv.VerifyBackup
		if cipher != nil {
			verify = sealed.verify
		}
		write := func(w io.Writer, total int64) error {
			p := a.progress("backup", total)
			defer p.done()
			plain := func(w io.Writer) error {
				_, err := db.Backup(ctx, io.MultiWriter(w, p), opts...)
				if !local && !errors.Is(err, kv.ErrPermissionDenied) && (errors.Is(err, kv.ErrNoLeader) || errors.Is(err, context.DeadlineExceeded)) {
					return fmt.Errorf("%w (--local backs up one member, and needs no quorum)", err)
				}
				return err
			}
			if cipher != nil {
				return sealed.write(w, plain)
			}
			return plain(w)
		}
		name := input.File(args[0])
		if name == "-" || a.isStdout(name) {
			if terminal(a.out) {
				return badUsage("a backup is binary, and stdout is a terminal: name a file, or redirect the output")
			}
			return write(plain(a.out), 0)
		}
		if a.isStream(name) {
			return a.writeStream(ctx, name, func(w io.Writer) error { return write(w, 0) })
		}
		total := int64(0) // estimate, for showing the remaining time
		if members, ok := db.(*cluster); ok && terminal(a.err) {
			if r, err := members.report(ctx); err == nil {
				for _, m := range r.Members {
					total = max(total, m.StateBytes)
				}
			}
		}
		var info replkv.BackupInfo
		err = saveFile(name, func(f *os.File) error {
			if err := write(f, total); err != nil {
				return err
			}
			if _, err = f.Seek(0, io.SeekStart); err == nil {
				info, err = verify(f)
			}
			if err != nil {
				return fmt.Errorf("the backup cannot be read back: %w", err)
			}
			return nil
		})
		if err != nil {
			return err
		}
		return a.showBackup(args[0], info)
	})
	cmd.Flags().BoolVar(&local, "local", false, "back up the state of one member, which may be out of date; works without a quorum")
	keys.Encrypts(sharedFlags{cmd.Flags()})
	return cmd
}

// saveFile calls write with a temporary file, and renames that to name if write succeeds.
func saveFile(name string, write func(*os.File) error) error {
	if name == "" {
		return badUsage("FILE is empty: name a file")
	}
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return badUsage("%s is a directory: name a file", line(name))
	}
	f, err := os.CreateTemp(filepath.Dir(name), "replkv.partial-*")
	if err != nil {
		return &os.PathError{Op: "create", Path: name, Err: cmp.Or(errors.Unwrap(err), err)}
	}
	if err = errors.Join(write(f), f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return syncDir(filepath.Dir(name))
}

func (a *app) verifyCommand() *cobra.Command {
	var keys cli.Keys
	cmd := &cobra.Command{
		Use: "verify FILE", Args: cobra.ExactArgs(1),
		Short:   "Check that a backup can be restored, and show what it contains",
		Example: "  replkv verify monday.backup\n  replkv verify monday.backup.age --identity key.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := a.openBackup(cmd.Context(), args[0], "verify", &keys)
			if err != nil {
				return err
			}
			info, err := replkv.VerifyBackup(f)
			if err = errors.Join(err, f.Close()); err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			return a.showBackup(args[0], info)
		},
	}
	keys.Decrypts(sharedFlags{cmd.Flags()})
	return cmd
}

func (a *app) restoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore FILE|ARCHIVE", Args: cobra.ExactArgs(1),
		Short: "Start a new cluster from a backup, or from any point of an archive",
		Long: `Start a new cluster from a backup. This creates the directory of the first member. Then run
replkv serve with the same flags, and let other members join with empty directories. Without
--peers, restore on one machine only: each restore begins a separate cluster.

To start with several members instead, restore the same file on each of them, with the same --peers.
Do not use restore to repair a single member. Instead, remove it and let it join again.

From an archive, the command restores the newest data. For a point-in-time recovery, select an earlier
point with --at or --revision. If you restore several members, give each of them the same --revision.

A time after the newest upload is refused. If the cluster was down and then restored, a time during that
outage gives the data with which it was restored.

` + locationHelp,
		Example: `  replkv restore monday.backup --dir new-data
  replkv restore s3://bucket/prod --at '2026-03-01 14:05:00' --dir new-data
  replkv serve --dir new-data`,
	}
	m := isMember(cmd)
	m.hasPeers(cmd)
	s := hasSource(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, err := m.config()
		if err != nil {
			return err
		}
		cfg.Logger = a.warnings()
		got, err := a.restore(cmd.Context(), cfg, args[0], s)
		if err != nil {
			return err
		}
		return a.showBootstrapped(cfg, got)
	}
	return cmd
}

// warnings returns a logger for what the user must know although the command succeeds.
func (a *app) warnings() *slog.Logger {
	return slog.New(slog.NewTextHandler(a.err, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func (r restored) asOf() string {
	if r.point != nil {
		return r.point.Point.String()
	}
	return fmt.Sprint("revision ", r.Revision)
}

// cluster returns the ID of the cluster that has written the data, in hex.
func (r restored) cluster() string {
	if r.point != nil {
		return hex.EncodeToString(r.point.Cluster[:])
	}
	return hex.EncodeToString(r.Cluster[:])
}

// showBootstrapped prints information about a directory that was created by restore or recover.
func (a *app) showBootstrapped(cfg replkv.Config, got restored) error {
	if a.json && got.point != nil {
		return a.printJSON(struct {
			Name string `json:"name"`
			archive.Restored
		}{cfg.Dir, *got.point})
	}
	if a.json {
		return a.printJSON(backupReport(cfg.Dir, got.BackupInfo))
	}
	if got.etcd {
		_, err := fmt.Fprintf(a.out, "%s has the data as of %s\nnext: start replkv-etcd with the usual flags of member %s, and%s\n", line(cfg.Dir), got.asOf(), cfg.ID, flagWords("data-dir", cfg.Dir))
		return err
	}
	more := flagWords("dir", cfg.Dir) + flagWords("join", cfg.Addr) // with --join, it cannot start an empty cluster if it loses this directory
	if cfg.ClusterToken != "" {
		more += flagWords("cluster-token", cfg.ClusterToken)
	}
	next := serveLine(cfg.ID, cfg.Addr, more+securityFlags(cfg.Addr, cfg.Secret, !cfg.InsecurePeers))
	notes := "If your members have --voters, you do not need the command below: make this the directory of the first member, and start all with their usual flags\n"
	if len(cfg.InitialCluster) > 1 || strings.Contains(cfg.Peers, ",") {
		notes += "The new cluster has all members of --peers, so restore each of them from the same data\n"
	} else {
		notes += "Restore only here, and start any other members with empty directories. A restore on another machine would begin a second cluster\n"
		notes += "A program that sets only Config.Dir can open the directory as it is\n"
	}
	if got.archiveFlags != "" {
		notes += "In a drill, leave the archive out. If the old cluster is gone for good, continue its archive: add" + got.archiveFlags + "\n"
	}
	_, err := fmt.Fprintf(a.out, "%s has the data as of %s. If you use a configuration file, set dir in it\n%snext: %s\n", line(cfg.Dir), got.asOf(), notes, next)
	return err
}

// serveLine returns the command line for starting a member.
func serveLine(id, addr, more string) string {
	return "replkv serve" + flagWords("id", id) + flagWords("addr", addr) + more
}

// securityFlags returns the flags that a suggested command needs for a member at addr. It never shows the secret.
func securityFlags(addr, secret string, tls bool) string {
	switch {
	case secret != "":
		return " --secret-file ..."
	case tls:
		return " --ca ... --cert ... --key ..."
	case !loopback(addr):
		return " --insecure"
	}
	return ""
}

func (a *app) showBackup(name string, info replkv.BackupInfo) error {
	return a.printResult(backupReport(name, info), fmt.Sprintf("%s: good, %s, revision %d, cluster %.8s, members %s",
		line(name), input.FormatBytes(info.Bytes), info.Revision, health.ClusterText(info.Cluster[:]), membersText(info.Members)))
}

func backupReport(name string, info replkv.BackupInfo) any {
	return struct {
		Name     string          `json:"name"`
		Bytes    int64           `json:"bytes"`
		Revision replkv.Revision `json:"revision"`
		Cluster  string          `json:"cluster"`
		Members  []memberRow     `json:"members"`
	}{name, info.Bytes, info.Revision, health.ClusterText(info.Cluster[:]), memberRows(info.Members)}
}

func membersText(members []replkv.Member) string {
	var out []string
	for _, m := range members {
		out = append(out, cell(m.ID)+"="+cell(m.Addr))
	}
	return strings.Join(out, ",")
}

// openInput opens a file, or stdin if the name is "-". The returned reader displays its progress.
func (a *app) openInput(ctx context.Context, name, what string) (*countedFile, error) {
	in, total := io.NopCloser(a.in), int64(0)
	if name != "-" {
		f, err := openFile(ctx, input.File(name), os.O_RDONLY)
		if err != nil {
			return nil, err
		}
		if s, err := f.Stat(); err == nil {
			total = s.Size()
		}
		in = f
	}
	p := a.progress(what, total)
	return &countedFile{io.TeeReader(&interruptible{ctx, in}, p), in, p}, nil
}

// openBackup is like openInput, and decrypts the file if necessary.
func (a *app) openBackup(ctx context.Context, name, what string, keys *cli.Keys) (io.ReadCloser, error) {
	counted, err := a.openInput(ctx, name, what)
	if err != nil {
		return nil, err
	}
	var encrypted bool
	counted.Reader, encrypted, err = keys.Plain(remote, name, counted.Reader)
	if err != nil {
		return nil, errors.Join(err, counted.Close())
	}
	if f, ok := counted.in.(*os.File); ok && !encrypted {
		if _, err := f.Seek(0, io.SeekStart); err == nil {
			counted.Reader = io.TeeReader(f, counted.p)
			return &seekableFile{counted, f, f}, nil
		}
	}
	return counted, nil
}

// seekableFile lets VerifyBackup read a file in place.
type seekableFile struct {
	*countedFile
	io.ReaderAt
	io.Seeker
}

type countedFile struct {
	io.Reader
	in io.Closer
	p  *progress
}

func (f *countedFile) Close() error {
	f.p.done()
	return f.in.Close()
}

func syncDir(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	d.Sync() // not supported on all systems
	return d.Close()
}
