package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/base/quote"
)

// Offsite contains the functions of package offsite, which this module must not depend on.
type Offsite struct {
	Open     func(location string) (archive.Bucket, error)
	ParseAge func(texts ...string) (archive.Cipher, error)
}

// Bucket opens the archive at a location that a user has given, in order to write to it. A directory
// must be absolute, or begin with ./ or ../.
func (o Offsite) Bucket(location string) (archive.Bucket, error) {
	location = input.Bare(location)
	if location == "~" { // YAML's word for "none" must not become the home directory
		return nil, fmt.Errorf("%w: the archive's location is ~, which means none in YAML. For no archive, leave the setting out. "+
			"For a directory, write ~/NAME or give its absolute path", replkv.ErrInvalidConfig)
	}
	return o.Open(input.File(location))
}

// BucketToRead is like Bucket, but accepts any directory. Reading cannot create an archive in the
// wrong place.
func (o Offsite) BucketToRead(location string) (archive.Bucket, error) {
	if dir := input.File(input.Bare(location)); dir != "" && !isURL(dir) {
		return archive.Dir(dir), nil
	}
	return o.Bucket(location)
}

// ToWrite returns the location of an archive that has been read, in a form that Bucket accepts.
func ToWrite(location string) string {
	bare := input.Bare(location)
	switch dir := input.File(bare); {
	case isURL(dir):
	case filepath.IsLocal(dir):
		return "./" + filepath.Clean(dir)
	case bare == "~" || strings.HasPrefix(bare, "//"):
		return filepath.Clean(dir)
	}
	return location
}

// isURL reports whether a location is meant as a URL, even if that is mistyped.
func isURL(location string) bool {
	return strings.Contains(location, "://") || strings.HasPrefix(strings.ToLower(location), "s3:")
}

// IsArchive tells an archive from a backup file.
func IsArchive(location string) bool {
	location = input.Bare(location)
	info, err := os.Stat(input.File(location))
	return (err == nil && info.IsDir()) || (err != nil && isURL(location))
}

// Archiving contains a member's flags for the archive.
type Archiving struct {
	Location string
	Keys     Keys
	Settings archive.Config // without Bucket and Cipher
}

// Define adds the flags.
func (a *Archiving) Define(f Flags) {
	f.StringVar(&a.Location, "archive", "", "copy every change to this `location`: s3://bucket/prefix, or a directory that all members share, as /path or ./path")
	f.DurationVar(&a.Settings.Retention, "archive-retention", 7*24*time.Hour, "how far back the archive can restore; negative: keep everything")
	f.DurationVar(&a.Settings.MaxLoss, "archive-max-loss", 5*time.Second, "how many seconds of writes may be lost with the whole cluster")
	f.BoolVar(&a.Settings.RestoreEmpty, "archive-restore", false, "restore from --archive instead of bootstrapping an empty cluster; for a single member, or with replkv serve --voters")
	f.StringVar(&a.Settings.Timeline, "timeline", "", "for --archive-restore: `name` of the timeline to restore, together with its continuations")
	f.BoolVar(&a.Settings.Unencrypted, "archive-unencrypted", false, "go on without encryption in an archive that is encrypted")
	a.Keys.Encrypts(f)
	a.Keys.Decrypts(f)
}

// Config returns replkv.Config.Archive.
func (a *Archiving) Config(o Offsite) (cfg archive.Config, err error) {
	cfg = a.Settings
	switch encrypts := len(a.Keys.Recipients) > 0; {
	case a.Location == "" && (cfg.RestoreEmpty || encrypts):
		return cfg, BadUsage("--archive-restore and --encrypt-to need --archive")
	case cfg.Timeline != "" && !cfg.RestoreEmpty:
		return cfg, BadUsage("--timeline needs --archive-restore")
	case a.Location == "":
		return cfg, nil
	case cfg.Unencrypted && encrypts:
		return cfg, BadUsage("--archive-unencrypted contradicts --encrypt-to")
	case cfg.Retention == 0:
		return cfg, BadUsage("--archive-retention must be at least 1m, or negative to keep everything")
	case a.Keys.Identity != "" && !encrypts:
		return cfg, BadUsage("--identity only decrypts: add --encrypt-to, or the archive would not be encrypted")
	case cfg.RestoreEmpty && encrypts && a.Keys.Identity == "":
		return cfg, BadUsage("--archive-restore needs --identity to read an encrypted archive")
	}
	if cfg.Cipher, err = a.Keys.Cipher(o); err != nil {
		return cfg, err
	}
	cfg.Bucket, err = o.Bucket(a.Location)
	return cfg, err
}

// Point says what to read from an archive.
type Point struct {
	At       string
	Revision int64

	// The commands set these themselves, because Archiving has flags with the same names.
	Timeline      string
	Continuations bool // see archive.Source
	Keys          Keys
}

// Define adds the flags --at and --revision.
func (p *Point) Define(f Flags) {
	f.StringVar(&p.At, "at", "", "the data as of this `time`, such as '2026-03-01 14:05:00' or -2h; local unless it has a zone")
	f.CountVar(&p.Revision, "revision", "the data as of this `revision`")
}

// Check returns an error if a flag is given but empty. A variable that is not set must not select
// the newest data.
func (p *Point) Check(given func(flag string) bool) error {
	if (given("at") && p.At == "") || (given("revision") && p.Revision <= 0) {
		return BadUsage("--at must be a time, and --revision must be positive; leave them out for the newest data")
	}
	return nil
}

// In returns the point in the archive at a location.
func (p *Point) In(o Offsite, location string) (src archive.Source, err error) {
	src = archive.Source{Timeline: p.Timeline, Continuations: p.Continuations, Revision: replkv.Revision(p.Revision)}
	if p.At != "" {
		if src.Time, err = input.Time(p.At, time.Now()); err != nil {
			return src, BadUsage("--at: %v", err)
		}
	}
	if src.Cipher, err = p.Keys.Cipher(o); err != nil {
		return src, err
	}
	src.Bucket, err = o.BucketToRead(location)
	return src, err
}

// RestoreFile fills cfg.Dir from the backup file name, which open reads.
func (p *Point) RestoreFile(ctx context.Context, cfg replkv.Config, name string, open func() (io.ReadCloser, error)) (info replkv.BackupInfo, err error) {
	if _, err := os.Stat(input.File(name)); err == nil && (p.At != "" || p.Revision != 0 || p.Timeline != "") {
		return info, BadUsage("%s is a backup of one revision: --at, --revision and --timeline need an archive", quote.Line(name))
	}
	f, err := open()
	if err != nil {
		return info, err
	}
	info, err = replkv.Restore(ctx, cfg, f)
	return info, errors.Join(err, f.Close())
}

// JumpText describes a jump of the clock.
func JumpText(j archive.ClockJump) string {
	return fmt.Sprintf("the clock went back by %s shortly before revision %d", input.FormatShort(j.Back), j.Before)
}
