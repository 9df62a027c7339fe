package lifecycle

import (
	"context"
	"fmt"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
)

// This file has the restores that people run, as docs/restore.md describes them.

// source returns the archive as it is at this moment.
func (s *site) source(at time.Time) archive.Source {
	return archive.Source{
		Bucket: s.provider.bucket.Clone(),
		Cipher: s.archive.Cipher,
		Time:   at,
	}
}

func (s *site) restoreCopy(what string, from archive.Source) cluster.Restored {
	got, err := cluster.RestoreArchive(context.Background(), from)
	if err != nil {
		s.abort("a restore fails", "%s: %v%s", what, err, describe(s.machines))
	}
	return got
}

// checkArchive restores the newest data, which must have every write that was promised to be in the archive.
func (s *site) checkArchive() {
	const what = "a restore of the newest data"
	s.verified = time.Now()
	promised := s.ledger.snapshot(isArchived)
	s.ledger.judge(what, s.restoreCopy(what, s.source(time.Time{})).Items, promised)
}

// checkPast restores a past time, which must give exactly the writes until then.
func (s *site) checkPast(at time.Time) replkv.Revision {
	what := fmt.Sprintf("a restore of %.3fs", at.Sub(s.began).Seconds())
	s.Note("%s", what)
	s.Count(countPastRestores)
	earlier := s.ledger.snapshot(func(w *write) bool { return w.acked.Before(at) })
	got := s.restoreCopy(what, s.source(at))
	for _, w := range s.ledger.judge(what, got.Items, earlier) {
		if w.began.After(at) {
			s.abort("a restore has a later write", "%s has %v", what, &w)
		}
	}
	return got.Revision
}

func (s *site) drill() {
	if at, ok := s.ledger.pastMoment(s.dice); ok {
		s.checkPast(at)
	}
}

// rewind takes the whole store back to a past time.
func (s *site) rewind() {
	s.traps.disarm()
	s.stopTogether(shutdown)
	at, ok := s.ledger.pastMoment(s.dice)
	if !ok {
		s.resume(second)
		return
	}
	revision := s.checkPast(at)
	s.ledger.drop(func(w *write) bool { return w.revision > revision })
	for _, m := range s.machines {
		m.volume = newVolume()
	}
	s.restoreByHand(at)
}

// restoreByHand restores the archive on one machine, and starts all. They must be down and empty.
func (s *site) restoreByHand(at time.Time) {
	m, from := pick(s.dice, s.machines...), s.source(at)
	s.Note("a person restores the archive on %s", m.id)
	s.runCommand(m, m.volume.dir, func(cfg replkv.Config) error {
		_, err := replkv.RestoreArchive(context.Background(), cfg, from)
		return err
	})
	s.branched = !at.IsZero()
	s.startRestored()
}

// startRestored starts all members after a restore or a recovery.
func (s *site) startRestored() {
	s.resume(5 * second)
	s.settle()
}

// runCommand creates the first member of a new cluster in a directory. The command may be killed a few times at any
// disk operation, and is then run again.
func (s *site) runCommand(m *machine, dir string, command func(replkv.Config) error) {
	if m.moves {
		s.unlist(m)
		s.connect(m)
	}
	cfg := replkv.Config{Dir: dir, CacheBytes: cacheBytes}
	if s.clustered() {
		cfg.ID = m.id
		cfg.Addr = m.addr()
		cfg.Secret = secret
		cfg.Dial = s.net.Dialer(m.host)
		cfg.InitialCluster = []replkv.Member{{ID: m.id, Addr: m.addr()}}
	}
	for {
		var left *disk.Mem
		fs, f := faultfs.New(m.volume.fs), pick(s.dice, killed, unplugged)
		if s.dice.percent(50) {
			d := s.dice.fork()
			fs.CrashAfter(1+s.dice.intN(commandOps), func() { left = afterCrash(m.volume.fs, f, d) })
		}
		err := command(hook.WithEdges(cfg, edgesOf(m, fs)))
		fs.CrashAfter(0, nil)
		if err != nil {
			s.abort("a restore or recovery by hand fails", "%v", err)
		}
		if left == nil {
			break
		}
		s.Note("the command %s", f)
		s.Count(countKilledCommands)
		m.volume.fs = left
		if len(s.inspect(m, dir).Members) > 0 { // it had finished
			break
		}
	}
	m.volume.dir = dir
}

// commandOps is about how many disk operations a restore has.
const commandOps = 150

// inspect returns zero if a directory has no store.
func (s *site) inspect(m *machine, dir string) replkv.DirInfo {
	info, err := replkv.Inspect(hook.WithEdges(replkv.Config{Dir: dir}, edgesOf(m, m.volume.fs)))
	if err != nil {
		return replkv.DirInfo{}
	}
	return info
}
