package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/offsite"
)

const locationHelp = `An archive is a directory, or a URL such as s3://bucket/prod?endpoint=https://host&region=eu-west-1.
Credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, from the file in the parameter
credentials-file, or with instance-role=true from the machine's role.`

// archiving contains the flags of serve for the archive.
type archiving struct {
	location string
	keys     ageKeys
	cfg      archive.Config
}

func (o *archiving) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&o.location, "archive", "", "copy every change to this `location`: s3://bucket/prefix, or a directory that all members share")
	durationVar(flags, &o.cfg.Retention, "archive-retention", 7*24*time.Hour, "how far back the archive can restore; negative: keep everything")
	durationVar(flags, &o.cfg.MaxLoss, "archive-max-loss", 5*time.Second, "how many seconds of writes may be lost with the whole cluster")
	flags.BoolVar(&o.cfg.RestoreEmpty, "archive-restore", false, "restore from --archive instead of founding an empty cluster; for a single member, or with --voters")
	flags.StringVar(&o.cfg.Timeline, "timeline", "", "for --archive-restore: `name` of the timeline to restore, together with its continuations")
	flags.BoolVar(&o.cfg.Unencrypted, "archive-unencrypted", false, "go on without encryption in an archive that is encrypted")
	o.keys.encrypts(cmd)
	o.keys.decrypts(cmd)
}

func (o *archiving) config() (cfg archive.Config, err error) {
	if cfg = o.cfg; !cfg.RestoreEmpty && os.Getenv("REPLKV_TIMELINE") != "" { // it is meant for restore
		cfg.Timeline = ""
	}
	switch encrypts := len(o.keys.recipients) > 0; {
	case o.location == "" && (cfg.RestoreEmpty || encrypts):
		return cfg, badUsage("--archive-restore and --encrypt-to need --archive")
	case cfg.Timeline != "" && !cfg.RestoreEmpty:
		return cfg, badUsage("--timeline needs --archive-restore")
	case o.location == "":
		return cfg, nil
	case cfg.Unencrypted && encrypts:
		return cfg, badUsage("--archive-unencrypted contradicts --encrypt-to")
	case cfg.Retention == 0:
		return cfg, badUsage("--archive-retention must be at least 1m, or negative to keep everything")
	case o.keys.identity != "" && !encrypts:
		return cfg, badUsage("--identity only decrypts: add --encrypt-to, or the archive would not be encrypted")
	case cfg.RestoreEmpty && encrypts && o.keys.identity == "":
		return cfg, badUsage("--archive-restore needs --identity to read an encrypted archive")
	}
	if cfg.Cipher, err = o.keys.cipher(); err != nil {
		return cfg, err
	}
	cfg.Bucket, err = openBucket(o.location)
	return cfg, err
}

func openBucket(location string) (archive.Bucket, error) {
	return offsite.Open(input.File(input.Bare(location)))
}

// isArchive tells an archive from a backup file.
func isArchive(location string) bool {
	location = input.Bare(location)
	info, err := os.Stat(input.File(location))
	return err == nil && info.IsDir() || err != nil && (strings.Contains(location, "://") || strings.HasPrefix(strings.ToLower(location), "s3:"))
}

// source contains the flags that say how to read an archive or a backup file.
type source struct {
	at, timeline string
	revision     int64
	keys         ageKeys
	flags        *pflag.FlagSet
}

func hasSource(cmd *cobra.Command) *source {
	flags := cmd.Flags()
	s := &source{flags: flags}
	flags.StringVar(&s.at, "at", "", "the data as of this `time`, such as '2026-03-01 14:05:00' or -2h; local unless it has a zone")
	flags.Int64Var(&s.revision, "revision", 0, "the data as of this `revision`")
	flags.StringVar(&s.timeline, "timeline", "", "`name` of the branch, if the archive has several")
	s.keys.decrypts(cmd)
	return s
}

func (s *source) check() error {
	if s.flags.Changed("at") && s.at == "" || s.flags.Changed("revision") && s.revision <= 0 { // a variable that is not set must not select the newest data
		return badUsage("--at must be a time, and --revision must be positive; leave them out for the newest data")
	}
	return nil
}

// in returns the point that the flags select in the archive at a location.
func (s *source) in(location string) (src archive.Source, err error) {
	src = archive.Source{Timeline: s.timeline, Revision: replkv.Revision(s.revision)}
	src.Continuations = isFromFile(s.flags.Lookup("timeline")) // there it has the meaning that serve gives it
	if s.at != "" {
		if src.Time, err = input.Time(s.at, time.Now()); err != nil {
			return src, badUsage("--at: %v", err)
		}
	}
	if src.Cipher, err = s.keys.cipher(); err != nil {
		return src, err
	}
	src.Bucket, err = openBucket(location)
	return src, err
}

// restored describes what restore has created.
type restored struct {
	replkv.BackupInfo                   // of a backup file
	point             *archive.Restored // of an archive
	archiveFlags      string            // for serve, to continue that archive
}

// restore fills cfg.Dir from an archive or a backup file.
func (a *app) restore(ctx context.Context, cfg replkv.Config, from string, s *source) (out restored, err error) {
	if err := s.check(); err != nil {
		return out, err
	}
	if !isArchive(from) {
		if _, err := os.Stat(from); err == nil && (s.at != "" || s.revision != 0 || s.timeline != "") {
			return out, badUsage("%s is a backup of one revision: --at, --revision and --timeline need an archive", line(from))
		}
		f, err := a.openBackup(from, "restore", &s.keys)
		if err != nil {
			return out, err
		}
		out.BackupInfo, err = replkv.Restore(ctx, cfg, f)
		return out, errors.Join(err, f.Close())
	}
	src, err := s.in(from)
	if err != nil {
		return out, err
	}
	p := a.progress("restore", 0)
	src.Bucket = countedBucket{src.Bucket, p}
	reached, err := replkv.RestoreArchive(ctx, cfg, src)
	if p.done(); err != nil {
		return out, err
	}
	for _, jump := range reached.ClockJumps {
		fmt.Fprintf(a.err, "warning: %s, so times may be ambiguous; --revision is exact\n", jumpText(jump))
	}
	out = restored{point: &reached, archiveFlags: flagWords("archive", from)}
	if src.Cipher != nil {
		out.archiveFlags += " --encrypt-to ..."
	}
	return out, nil
}

// countedBucket displays the progress of downloads.
type countedBucket struct {
	archive.Bucket
	p *progress
}

func (b countedBucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	r, err := b.Bucket.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	if s, ok := r.(io.Seeker); ok {
		return struct {
			io.Reader
			io.Closer
			io.Seeker
		}{io.TeeReader(r, b.p), r, s}, nil
	}
	return struct {
		io.Reader
		io.Closer
	}{io.TeeReader(r, b.p), r}, nil
}

func jumpText(j archive.ClockJump) string {
	return fmt.Sprintf("the clock went back by %s shortly before revision %d", input.FormatShort(j.Back), j.Before)
}

func (a *app) archiveCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "archive", Short: "Look after a continuous backup", Long: locationHelp, Example: "  replkv archive ls s3://bucket/prod"}
	cmd.AddCommand(&cobra.Command{Use: "ls ARCHIVE", Args: cobra.ExactArgs(1),
		Short: "List the times and revisions that can be restored, and any gaps",
		Long: "List the times and revisions that can be restored, and any gaps. It reads only names, so it needs no key.\n" +
			"Exit code 1 if the archive has no data, or lacks an object that a restore of its newest data needs.\n\n" + locationHelp,
		Example: "  replkv archive ls s3://bucket/prod\n  replkv archive ls /mnt/backup -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := openBucket(args[0])
			if err != nil {
				return err
			}
			list, err := replkv.ListArchive(cmd.Context(), b)
			if err != nil {
				return err
			}
			if len(list) == 0 {
				return fmt.Errorf("%s has no data", line(args[0]))
			}
			return a.showTimelines(list)
		}}, a.verifyArchiveCommand(), a.retireCommand())
	return cmd
}

func (a *app) retireCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "retire ARCHIVE TIMELINE...", Args: cobra.MinimumNArgs(2), Short: "Give up a branch, such as that of a drill or a copied disk",
		Long: "Give up timelines, so that restores ignore them and the remaining cluster is healthy again. A cluster that still writes\n" +
			"one of them stops archiving. Nothing is deleted, and --timeline can still name them.\n\n" + locationHelp,
		Example: "  replkv archive retire s3://bucket/prod 5f3a9c0e1b7d2a46"}
	undo := cmd.Flags().Bool("undo", false, "make retired timelines count again")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		b, err := openBucket(args[0])
		if err != nil {
			return err
		}
		change, done, names := replkv.RetireTimelines, "retired", args[1:]
		if *undo {
			change, done = replkv.ReinstateTimelines, "reinstated"
		}
		if err := change(cmd.Context(), b, names...); err != nil {
			return err
		}
		if a.json {
			return a.printJSON(map[string][]string{done: names})
		}
		_, err = fmt.Fprintln(a.out, done, escaped(strings.Join(names, ", ")))
		return err
	}
	return cmd
}

func (a *app) verifyArchiveCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "verify ARCHIVE", Args: cobra.ExactArgs(1), Short: "Prove that a restore works, without writing to the archive",
		Long: "Restore the newest data, or the given point, into $TMPDIR, compare its hash chain, and delete it again. That needs room for the\n" +
			"whole store, unencrypted. Exit code 1 if the restore fails, or meets a base or chunk that is damaged or missing.\n\n" + locationHelp,
		Example: "  replkv archive verify s3://bucket/prod --identity key.txt"}
	s := hasSource(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := s.check(); err != nil {
			return err
		}
		src, err := s.in(args[0])
		if err != nil {
			return err
		}
		p := a.progress("verify", 0)
		src.Bucket = countedBucket{src.Bucket, p}
		reached, err := replkv.VerifyArchive(cmd.Context(), src, "")
		if p.done(); err != nil {
			return err
		}
		if a.json {
			return a.printJSON(reached)
		}
		_, err = fmt.Fprintf(a.out, "good: timeline %s restores %v\n", cell(reached.Timeline), reached.Point)
		return err
	}
	return cmd
}

func (a *app) showTimelines(list []archive.Timeline) (err error) {
	var out strings.Builder
	branches, broken := 0, false
	for _, t := range list {
		if !t.Continued && !t.Retired {
			branches, broken = branches+1, broken || len(t.Problems) > 0
		}
		fmt.Fprintf(&out, "timeline %s: %s", cell(t.Name), input.FormatBytes(t.Bytes))
		if t.Encrypted {
			out.WriteString(", encrypted")
		}
		if t.Retired {
			out.WriteString(", retired")
		}
		if t.Parent != "" {
			fmt.Fprintf(&out, ", restored from revision %d of %s", t.Origin.Revision, cell(t.Parent))
		}
		out.WriteString("\n")
		for i, s := range t.Spans {
			if i > 0 {
				fmt.Fprintf(&out, "  GAP of %s\n", input.FormatShort(max(0, s.From.Time.Sub(t.Spans[i-1].To.Time))))
			}
			fmt.Fprintf(&out, "  from  %v\n  to    %v\n", s.From, s.To)
		}
		if len(t.Spans) > 0 {
			fmt.Fprintf(&out, "  newest base: %v\n", t.Base)
		}
		for _, jump := range t.ClockJumps {
			fmt.Fprintf(&out, "  warning: %s\n", jumpText(jump))
		}
		if len(t.Rivals) > 0 && !t.Retired {
			fmt.Fprintf(&out, "  warning: it is a rival of %s, because two clusters or two copies of a disk have written\n", escaped(strings.Join(t.Rivals, ", ")))
		}
		for _, problem := range t.Problems {
			fmt.Fprintf(&out, "  PROBLEM: %s\n", escaped(problem))
		}
	}
	if branches > 1 {
		fmt.Fprintf(&out, "there are %d branches, so a restore needs --timeline, or replkv archive retire for the wrong ones\n", branches)
	}
	if a.json {
		err = a.printJSON(struct {
			Timelines []archive.Timeline `json:"timelines"`
		}{list})
	} else {
		_, err = io.WriteString(a.out, out.String())
	}
	if err == nil && broken {
		return exitCode(exitFailed)
	}
	return err
}
