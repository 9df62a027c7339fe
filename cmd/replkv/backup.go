package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
)

func (a *app) backupCommand() *cobra.Command {
	var local bool
	cmd := withClient(patience, &cobra.Command{
		Use: "backup FILE", Args: cobra.ExactArgs(1),
		Short: "Write all data to a file without stopping the cluster",
		Long: `Write all data, as of one revision, to a file. The cluster keeps working. The file gets its name
only when it is complete, synced and verified. FILE may be "-" for stdout, which is not verified.`,
		Example: `  replkv backup monday.backup
  replkv backup - | age -r KEY > monday.backup.age
  replkv backup --local last-resort.backup -e 10.0.0.2:7000 --insecure   # without a quorum`,
	}, func(ctx context.Context, db *cluster, args []string) error {
		var opts []kv.ReadOption
		if local {
			opts = append(opts, kv.Local())
		}
		write := func(w io.Writer, total int64) error {
			p := a.progress("backup", total)
			defer p.done()
			_, err := db.Backup(ctx, io.MultiWriter(w, p), opts...)
			return err
		}
		if args[0] == "-" {
			if terminal(a.out) {
				return badUsage("a backup is binary, and stdout is a terminal: name a file, or redirect the output")
			}
			return write(a.out, 0)
		}
		total := int64(0) // estimate, for showing the remaining time
		if terminal(a.err) {
			if r, err := db.report(ctx); err == nil {
				for _, m := range r.Members {
					total = max(total, m.StateBytes)
				}
			}
		}
		info, err := saveBackup(args[0], func(w io.Writer) error { return write(w, total) })
		if err != nil {
			return err
		}
		return a.showBackup(args[0], info)
	})
	cmd.Flags().BoolVar(&local, "local", false, "back up the state of one member, which may be out of date; works without a quorum")
	return cmd
}

// saveBackup writes a backup to a temporary file, verifies it, and renames it to name.
func saveBackup(name string, write func(io.Writer) error) (info replkv.BackupInfo, err error) {
	f, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".partial-*")
	if err != nil {
		return info, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	defer f.Close()
	if err := errors.Join(write(f), f.Sync()); err != nil {
		return info, err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return info, err
	}
	if info, err = replkv.VerifyBackup(f); err != nil {
		return info, fmt.Errorf("the backup cannot be read back: %w", err)
	}
	if err := errors.Join(f.Close(), os.Rename(f.Name(), name)); err != nil {
		return info, err
	}
	return info, syncDir(filepath.Dir(name))
}

func (a *app) verifyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "verify FILE", Args: cobra.ExactArgs(1),
		Short:   "Check that a backup can be restored, and show what it contains",
		Example: "  replkv verify monday.backup\n  age -d monday.backup.age | replkv verify -",
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := a.openBackup(args[0], "verify")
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
}

func (a *app) restoreCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore FILE", Args: cobra.ExactArgs(1),
		Short: "Start a new cluster from a backup",
		Long: `Start a new cluster from a backup. This creates the directory of the first member. Then run
replkv serve with the same flags, and let other members join with empty directories.

To start with several members, restore the same file on each of them, with the same --peers.
Do not use restore to repair a single member. Instead, remove it and let it join again.`,
		Example: `  replkv restore monday.backup --dir new-data
  replkv serve --dir new-data`,
	}
	m := isMember(cmd)
	m.hasPeers(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, err := m.config()
		if err != nil {
			return err
		}
		f, err := a.openBackup(args[0], "restore")
		if err != nil {
			return err
		}
		info, err := replkv.Restore(cmd.Context(), cfg, f)
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
		return a.showFounded(cfg, info)
	}
	return cmd
}

// showFounded prints information about a directory that was created by restore or recover.
func (a *app) showFounded(cfg replkv.Config, info replkv.BackupInfo) error {
	if a.json {
		return a.printJSON(backupReport(cfg.Dir, info))
	}
	more := flagWords("dir", cfg.Dir) + flagWords("join", cfg.Addr) // with --join, it cannot start an empty cluster if it loses this directory
	if cfg.ClusterToken != "" {
		more += flagWords("cluster-token", cfg.ClusterToken)
	}
	_, err := fmt.Fprintf(a.out, "%s has the data as of revision %d. If you use a configuration file, set dir in it\nnext: %s\n", line(cfg.Dir), info.Revision,
		serveLine(cfg.ID, cfg.Addr, !cfg.InsecurePeers, more))
	return err
}

// serveLine returns the command line for starting a member.
func serveLine(id, addr string, tls bool, more string) string {
	switch {
	case tls:
		more += " --ca ... --cert ... --key ..."
	case !loopback(hostOf(addr)):
		more += " --insecure"
	}
	return "replkv serve" + flagWords("id", id) + flagWords("addr", addr) + more
}

func (a *app) showBackup(name string, info replkv.BackupInfo) error {
	if a.json {
		return a.printJSON(backupReport(name, info))
	}
	_, err := fmt.Fprintf(a.out, "%s: good, %s, revision %d, cluster %.8s, members %s\n",
		line(name), bytesText(info.Bytes), info.Revision, clusterText(info.Cluster[:]), membersText(info.Members))
	return err
}

func backupReport(name string, info replkv.BackupInfo) any {
	return struct {
		Name     string          `json:"name"`
		Bytes    int64           `json:"bytes"`
		Revision replkv.Revision `json:"revision"`
		Cluster  string          `json:"cluster"`
		Members  []memberRow     `json:"members"`
	}{name, info.Bytes, info.Revision, clusterText(info.Cluster[:]), memberRows(info.Members)}
}

func membersText(members []replkv.Member) string {
	var out []string
	for _, m := range members {
		out = append(out, cell(m.ID)+"="+cell(m.Addr))
	}
	return strings.Join(out, ",")
}

// openBackup opens a file, or stdin if the name is "-". The returned reader displays its progress.
func (a *app) openBackup(name, what string) (io.ReadCloser, error) {
	in, total := io.NopCloser(a.in), int64(0)
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		if s, err := f.Stat(); err == nil {
			total = s.Size()
		}
		in = f
	}
	p := a.progress(what, total)
	counted := &countedFile{io.TeeReader(in, p), in, p}
	if f, ok := in.(*os.File); ok {
		return &seekableFile{counted, f, f}, nil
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

// progress counts the bytes written to it and displays the count on a terminal.
type progress struct {
	a           *app
	what        string
	n, total    int64 // total is 0 if unknown
	began, last time.Time
}

func (a *app) progress(what string, total int64) *progress {
	now := time.Now()
	return &progress{a: a, what: what, total: total, began: now, last: now}
}

func (p *progress) Write(b []byte) (int, error) {
	p.n += int64(len(b))
	if now := time.Now(); now.Sub(p.last) > 200*time.Millisecond && terminal(p.a.err) {
		p.last = now
		fmt.Fprintf(p.a.err, "\r\x1b[K%s: %s", p.what, p.text(now.Sub(p.began)))
	}
	return len(b), nil
}

func (p *progress) text(passed time.Duration) string {
	rate := float64(p.n) / max(passed.Seconds(), 0.001)
	out := fmt.Sprintf("%s, %s/s", bytesText(p.n), bytesText(int64(rate)))
	if p.total > p.n {
		left := time.Duration(float64(p.total-p.n) / rate * float64(time.Second))
		out = fmt.Sprintf("%d%%, %s, about %s left", 100*p.n/p.total, out, short(left))
	}
	return out
}

// done clears the progress line.
func (p *progress) done() {
	if p.last != p.began {
		fmt.Fprint(p.a.err, "\r\x1b[K")
	}
}
