package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/cli"
	"github.com/replkv/replkv/internal/upkeep/archiver"
	"github.com/replkv/replkv/offsite"
)

const locationHelp = `An archive is a directory, or a URL such as s3://bucket/prod?endpoint=https://host&region=eu-west-1.
A directory that a command writes to must be absolute, or begin with ./ or ../.
Credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, from the file in the parameter
credentials-file, or with instance-role=true from the machine's role. That file has the format of
~/.aws/credentials, and its keys may change while a member runs. AWS_PROFILE, AWS_ENDPOINT_URL and
AWS_REGION work too.`

// remote gives package cli the parts of package offsite.
var remote = cli.Offsite{Open: offsite.Open, ParseAge: func(texts ...string) (archive.Cipher, error) { return offsite.ParseAge(texts...) }}

// source contains the flags that say how to read an archive or a backup file.
type source struct {
	cli.Point
	flags *pflag.FlagSet
}

func hasSource(cmd *cobra.Command) *source {
	s := &source{flags: cmd.Flags()}
	s.Define(sharedFlags{s.flags})
	s.flags.StringVar(&s.Timeline, "timeline", "", "`name` of the branch, if the archive has several")
	s.Keys.Decrypts(sharedFlags{s.flags})
	return s
}

// check completes s once the flags are parsed.
func (s *source) check() error {
	s.Continuations = isFromFile(s.flags.Lookup("timeline")) // there it has the meaning that serve gives it
	return s.Check(s.flags.Changed)
}

// restored describes what restore has created.
type restored struct {
	replkv.BackupInfo                   // of a backup file
	point             *archive.Restored // of an archive
	archiveFlags      string            // for serve, to continue that archive
	etcd              bool              // replkv-etcd must serve it, because replkv serve would ignore its users
}

// restore fills cfg.Dir from an archive or a backup file.
func (a *app) restore(ctx context.Context, cfg replkv.Config, from string, s *source) (out restored, err error) {
	if err := s.check(); err != nil {
		return out, err
	}
	if !cli.IsArchive(from) {
		out.BackupInfo, err = s.RestoreFile(ctx, cfg, from, func() (io.ReadCloser, error) { return a.openBackup(ctx, from, "restore", &s.Keys) })
		return out, err
	}
	src, err := s.In(remote, from)
	if err != nil {
		return out, err
	}
	p := a.progress("restore", 0)
	src.Bucket = countedBucket{src.Bucket, p}
	reached, err := replkv.RestoreArchive(ctx, cfg, src)
	p.done()
	if err != nil {
		return out, err
	}
	for _, jump := range reached.ClockJumps {
		fmt.Fprintf(a.err, "warning: %s, so times may be ambiguous; --revision is exact\n", cli.JumpText(jump))
	}
	out = restored{point: &reached, archiveFlags: flagWords("archive", cli.ToWrite(from))}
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

func (a *app) archiveCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "archive", Short: "List and verify a continuous backup (an archive), and retire its branches", Long: locationHelp, Example: "  replkv archive ls s3://bucket/prod"}
	cmd.AddCommand(&cobra.Command{Use: "ls ARCHIVE", Args: cobra.ExactArgs(1),
		Short: "List the times and revisions that can be restored, and any gaps",
		Long: "List the times and revisions that can be restored, and any gaps. It reads only the names of objects,\nso it needs no encryption key.\n" +
			"Exit code 1 if the archive has no data, or lacks an object that a restore of its newest data needs.\n\n" + locationHelp,
		Example: "  replkv archive ls s3://bucket/prod\n  replkv archive ls /mnt/backup -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := remote.BucketToRead(args[0])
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
	cmd := &cobra.Command{Use: "retire ARCHIVE TIMELINE...", Args: cobra.MinimumNArgs(2), Short: "Make restores ignore a branch, such as that of a lost cluster or a drill",
		Long: `Mark timelines as retired, so that restores ignore them. A timeline is what one cluster has written into
the archive. After a recovery, a restore to an earlier point or a drill (a practice restore), the archive can
have several timelines that a restore could choose, called branches. The cluster is then degraded.

  1. Find the timeline to keep: "replkv status -o json" shows it for the running cluster.
  2. List all timelines with "replkv archive ls".
  3. Retire the others, and read which timelines the command prints. It also retires those from which
     a retired cluster has restored itself with --archive-restore, unless another branch needs them.

A cluster that still writes a retired timeline stops archiving. Nothing is deleted: --undo reverses the
command, and --timeline can still select a retired timeline.

If the retired timeline began with "replkv restore", the one that it continues is not retired, and
becomes a branch again. The command names the branches that are left.

Members never delete a retired branch. To free its space, first check that "replkv archive ls -o json"
does not show it as continued, because a newer timeline may need its objects. Then delete the archive's
directory that is named after the timeline, and the timeline's files in the directory timelines/.

` + locationHelp,
		Example: "  replkv archive retire s3://bucket/prod 5f3a9c0e1b7d2a46"}
	undo := cmd.Flags().Bool("undo", false, "reverse an earlier retire, so that restores use these timelines again")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		b, err := remote.Bucket(args[0])
		if err != nil {
			return err
		}
		change := archiver.Retire
		done := "retired"
		names := args[1:]
		if *undo {
			change, done = archiver.Reinstate, "reinstated"
		}
		r, err := change(cmd.Context(), b, names)
		if err != nil {
			return err
		}
		names = append(names, r.Earlier...)
		result, text := map[string][]string{done: names}, done+" "+escaped(strings.Join(names, ", "))
		if len(r.Undecided) > 0 {
			result["undecided"] = r.Undecided
			text += "\nthe timelines that they continued are a branch again; if those are not the ones to keep, run: replkv archive retire ARCHIVE " + escaped(strings.Join(r.Undecided, " "))
		}
		return a.printResult(result, text)
	}
	return cmd
}

func (a *app) verifyArchiveCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "verify ARCHIVE", Args: cobra.ExactArgs(1), Short: "Prove that a restore works, without writing to the archive",
		Long: "Restore the newest data, or the given point, into $TMPDIR, check it against the hashes in the archive, and delete it\n" +
			"again. $TMPDIR needs free space for the whole store, unencrypted. Exit code 1 if the restore fails, or needs an\n" +
			"object of the archive that is damaged or missing.\n\n" + locationHelp,
		Example: "  replkv archive verify s3://bucket/prod --identity key.txt"}
	s := hasSource(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := s.check(); err != nil {
			return err
		}
		src, err := s.In(remote, args[0])
		if err != nil {
			return err
		}
		p := a.progress("verify", 0)
		src.Bucket = countedBucket{src.Bucket, p}
		reached, err := replkv.VerifyArchive(cmd.Context(), src, "")
		p.done()
		if err != nil {
			return err
		}
		return a.printResult(reached, fmt.Sprintf("good: timeline %s restores %v", cell(reached.Timeline), reached.Point))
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
			fmt.Fprintf(&out, "  warning: %s\n", cli.JumpText(jump))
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
