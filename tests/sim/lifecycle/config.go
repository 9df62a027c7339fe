package lifecycle

import (
	"log/slog"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/store/disk"
)

// This file has the settings with which a process opens its store.

func (s *site) configure(p *process, m *machine) replkv.Config {
	cfg := replkv.Config{
		Dir:         m.volume.dir,
		Archive:     s.archive,
		AutoUpgrade: s.autoUpgrade,
		CacheBytes:  cacheBytes,
		Logger:      slog.New(watchedLog{s.Log(m.id), p}),
	}
	cfg.Archive.Bucket = link{s.provider, p}
	edges := edgesOf(m, p.fs)
	if s.sizedDisks {
		edges.FS = sizedFS{p.fs, m.volume}
	}
	if s.shortLog {
		cfg.SnapshotLogBytes = 8 << 10
		cfg.TrailingLogBytes = 1 << 10
		edges.TrailingLogs = 32
	}
	if s.clustered() {
		p.host = m.host
		s.net.Revive(m.host)
		listener, err := s.net.Listen(m.addr())
		if err != nil {
			s.abort("a member cannot listen", "%s: %v", m.id, err)
		}
		cfg.ID = m.id
		cfg.Listener = listener
		cfg.Dial = p.dial
		cfg.Voters = s.voters
		cfg.Secret = secret
	}
	switch s.shape {
	case byList:
		cfg.Peers = s.peers
	case byName:
		cfg.Join = []string{cluster.Name}
		edges.Names = s.net.names.For(m.addr())
	}
	return hook.WithEdges(cfg, edges)
}

// Small caches and log files save CPU time.
const cacheBytes, segmentBytes = 4 << 20, 32 << 10

func edgesOf(m *machine, fs disk.FS) hook.Edges {
	return hook.Edges{
		FS:           fs,
		SegmentBytes: segmentBytes,
		ServedFormat: m.format,
	}
}
