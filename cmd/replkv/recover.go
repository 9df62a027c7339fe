package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/upkeep/health"
)

// directory is what inspect reports about a directory. It also defines the JSON output.
type directory struct {
	Dir         string          `json:"dir"`
	ID          string          `json:"id,omitempty"`
	Cluster     string          `json:"cluster,omitempty"`
	Revision    replkv.Revision `json:"revision,omitempty"`
	MinRevision replkv.Revision `json:"minRevision,omitempty"` // instead of Revision, if that is not known
	LastTerm    uint64          `json:"lastTerm,omitempty"`
	LastIndex   uint64          `json:"lastIndex,omitempty"`
	Members     []memberRow     `json:"members,omitempty"`
	Lost        string          `json:"lost,omitempty"`
	Damage      string          `json:"damage,omitempty"`
	Problem     string          `json:"problem,omitempty"`
	Best        bool            `json:"best,omitempty"`

	info replkv.DirInfo
}

func (d *directory) newerThan(other *directory) bool {
	return cmp.Or(cmp.Compare(d.LastTerm, other.LastTerm), cmp.Compare(d.LastIndex, other.LastIndex)) > 0
}

func (d *directory) revisionText() string {
	if d.info.RevisionIsMinimum {
		return fmt.Sprint("at least ", d.MinRevision)
	}
	return fmt.Sprint(d.Revision)
}

// inspect verifies directories, and determines which one has the most recent data. It prefers those without damage.
func inspect(names []string) ([]*directory, *directory) {
	var all []*directory
	var best *directory
	for _, name := range names {
		name = input.File(name)
		info, err := replkv.Inspect(replkv.Config{Dir: name})
		d := &directory{Dir: name, ID: info.ID, Cluster: health.ClusterText(info.Cluster[:]), Revision: info.Revision, LastTerm: info.LastTerm,
			LastIndex: info.LastIndex, Members: memberRows(info.Members), Lost: info.Lost, Damage: info.Damage, info: info}
		if info.RevisionIsMinimum {
			d.Revision, d.MinRevision = 0, info.Revision
		}
		switch {
		case errors.Is(err, replkv.ErrDirLocked):
			d.Problem = "in use: stop the member first"
		case errors.Is(err, datadir.ErrNoIdentity):
			d.Problem = datadir.ErrNoIdentity.Error()
		case errors.Is(err, fs.ErrNotExist) && !errors.Is(err, replkv.ErrCorrupt):
			d.Problem = "not the directory of a member"
		case err != nil:
			d.Problem = errorText(err)
		case best == nil, best.Damage != "" && d.Damage == "":
			best = d
		case (d.Damage == "") == (best.Damage == "") && d.newerThan(best):
			best = d
		}
		all = append(all, d)
	}
	if best != nil {
		best.Best = true
	}
	return all, best
}

func (a *app) inspectCommand() *cobra.Command {
	return &cobra.Command{
		Use: "inspect DIR...", Args: cobra.MinimumNArgs(1),
		Short: "Show what the directories of stopped members contain, and which has the newest data",
		Long: `Show what the directories of stopped members contain, and verify their checksums, without
changing them. The directory that is marked as best has every write that any intact directory records
as acknowledged.`,
		Example: "  replkv inspect replkv-data/*",
		RunE: func(cmd *cobra.Command, args []string) error {
			all, best := inspect(args)
			if a.json {
				if err := a.printJSON(all); err != nil {
					return err
				}
			} else if err := showDirectories(a.out, all); err != nil {
				return err
			}
			if best == nil {
				return errors.New("none of these directories can be read")
			}
			return nil
		},
	}
}

func showDirectories(w io.Writer, all []*directory) error {
	t := newTable(w, "DIR", "ID", "CLUSTER", "REVISION", "LAST TERM", "LAST INDEX", "STATE")
	for _, d := range all {
		if d.Problem != "" {
			t.row(cell(d.Dir), cell(cmp.Or(d.ID, "-")), "-", "-", "-", "-", d.Problem)
			continue
		}
		state := "whole"
		if why := cmp.Or(d.Damage, d.Lost); why != "" {
			state = "damaged: " + escaped(why)
		}
		if d.Best {
			state += ", best"
		}
		t.row(cell(d.Dir), cell(d.ID), fmt.Sprintf("%.8s", cmp.Or(d.Cluster, "none")), d.revisionText(), fmt.Sprint(d.LastTerm), fmt.Sprint(d.LastIndex), state)
	}
	return t.print()
}

func (a *app) recoverCommand() *cobra.Command {
	var yes, ignoreArchive bool
	var location string
	cmd := &cobra.Command{
		Use: "recover --dir NEW OLD...", Args: cobra.MinimumNArgs(1),
		Short: "Start a new cluster from what is left of one that has lost its majority permanently",
		Long: `Start a new cluster from what is left of one that has lost its majority permanently.

If a majority of the members still have their directories, start them again instead. That loses
no data. Otherwise:
  1. Make sure that the missing members never start again.
  2. Stop the others.
  3. Copy all remaining directories to one machine, and pass them to this command. It selects the
     one with the most data, shows what may be lost, and asks for confirmation. It does not change
     any of them.
  4. Start the new member (replkv serve), and let others join it with empty directories.

It also saves the data of a single store whose log is missing or damaged.

If the cluster has an archive, name it with --archive, or in the file of --config. The command then
refuses to recover if the archive has writes that the directory lacks, or cannot be read. It changes
nothing in the archive, and needs no key.

` + locationHelp,
		Example: `  replkv recover --dir recovered replkv-data/1 replkv-data/2
  replkv recover --dir recovered --archive s3://bucket/prod replkv-data/1`,
	}
	m := isMember(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().StringVar(&location, "archive", "", "`location` of the cluster's archive, which must not be newer than the directory")
	cmd.Flags().BoolVar(&ignoreArchive, "ignore-archive", false, "do not read --archive, and drop any writes that only the archive has")
	onlyOnCommandLine(cmd.Flags().Lookup("ignore-archive"))
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if m.dir == "" {
			return badUsage("--dir is missing: name a new, empty directory")
		}
		all, best := inspect(args)
		if !a.json {
			if err := showDirectories(plain(a.out), all); err != nil {
				return err
			}
		}
		if err := recoverable(all, best); err != nil {
			return err
		}
		m.id = cmp.Or(m.id, best.ID)
		if i := slices.IndexFunc(best.info.Members, func(x replkv.Member) bool { return x.ID == m.id && x.Addr != datadir.LocalAddr }); i >= 0 && !cmd.Flags().Changed("addr") {
			m.addr = best.info.Members[i].Addr
		}
		cfg, err := m.config()
		if err != nil {
			return err
		}
		cfg.Logger = a.warnings()
		fmt.Fprintln(a.err, lossText(all, best))
		switch {
		case ignoreArchive:
			fmt.Fprintln(a.err, "Writes that only the archive has are lost.")
		case location == "":
			fmt.Fprintln(a.err, "If the cluster has an archive, add --archive to check that the archive has no newer writes.")
		default:
			if cfg.Archive.Bucket, err = remote.BucketToRead(location); err != nil {
				return err
			}
		}
		if !yes && !a.confirm() {
			return errors.New("recovery canceled, because it was not confirmed")
		}
		info, err := replkv.Recover(cmd.Context(), cfg, best.Dir)
		if err != nil {
			return err
		}
		return a.showBootstrapped(cfg, restored{BackupInfo: info, etcd: isOfEtcd(best.Dir)})
	}
	return cmd
}

// isOfEtcd reports whether replkv-etcd has run on a directory.
func isOfEtcd(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "roster.json"))
	return err == nil
}

// recoverable returns an error if a different choice of directories might lose less data.
func recoverable(all []*directory, best *directory) error {
	if best == nil {
		return errors.New("none of these directories can be read")
	}
	for _, d := range all {
		switch {
		case d.Problem != "":
			return fmt.Errorf("%s: %s; leave this directory out only if it can never be read", d.Dir, d.Problem)
		case d.Damage != "" && d.newerThan(best):
			return fmt.Errorf("%s is damaged, but has newer entries than %s; leave it out to recover without them", d.Dir, best.Dir)
		case d.Cluster != best.Cluster:
			return fmt.Errorf("%s and %s belong to different clusters", d.Dir, best.Dir)
		}
	}
	return nil
}

// lossText describes what the recovery cannot restore.
func lossText(all []*directory, best *directory) string {
	voters, missing := 0, []string{}
	for _, m := range best.info.Members {
		if m.Nonvoter {
			continue
		}
		voters++
		if !slices.ContainsFunc(all, func(d *directory) bool { return d.ID == m.ID && d.Lost == "" }) {
			missing = append(missing, m.ID)
		}
	}
	if voters <= 1 && best.Lost != "" {
		return fmt.Sprintf("%s is not whole: %s. The new store gets all that is left.", line(best.Dir), escaped(best.Lost))
	}
	if len(missing) <= (voters-1)/2 {
		return "These directories belong to a majority of the members. If possible, start those members again instead, which loses no data."
	}
	text := fmt.Sprintf("Writes that only %s acknowledged are lost. Never start these members with their old directories again.", escaped(strings.Join(missing, " and ")))
	if best.Lost != "" {
		text += fmt.Sprintf("\n%s is damaged itself, so more may be lost: %s.", line(best.Dir), escaped(best.Lost))
	}
	return text
}

// confirm asks for confirmation on stderr and reads the answer from stdin.
func (a *app) confirm() bool {
	fmt.Fprint(a.err, "Start a new cluster? [yes/no] ")
	answer, _ := bufio.NewReader(a.in).ReadString('\n')
	return strings.TrimSpace(answer) == "yes"
}
