//go:build full

package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/kv"
)

// site is a cluster of three processes of testdata/app, with a secret and an archive of its own.
type site struct {
	*operator
	*process.Cluster
	name, dir, archive string
	db                 *client.Client
	runs               map[*process.Member]string // the name of each member's latest process
	journals           []string
	inherited          ledger // from the site that this one was restored from

	mu       sync.Mutex // protects the fields below
	events   []event
	watched  kv.Revision
	watchErr error
}

// newSite starts nothing.
func newSite(op operator, name string) *site {
	s := &site{operator: &op, name: name, dir: op.t.TempDir(), archive: op.t.TempDir(), runs: map[*process.Member]string{}}
	var err error
	s.Cluster, err = process.NewCluster(s.dir, "a", "b", "c")
	s.must(err)
	s.EndWith(s.t)
	s.endpoints = s.Addrs()
	s.secretFile = filepath.Join(s.dir, "cluster.secret")
	mustRun(s.t, s.dir, s.old.replkv, "secret", s.secretFile)
	s.db = s.dial(s.endpoints...)
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("unexpected error at site %s: %v", s.name, err)
	}
}

// eventually repeats check, at a pace that costs little, until it passes.
func (s *site) eventually(check func() error) {
	s.t.Helper()
	deadline := time.Now().Add(2 * timeout) // each lost leader can extend a lease
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			s.must(err)
		}
		time.Sleep(250 * time.Millisecond)
	}
}

// command repeats a command until it succeeds, and returns its output.
func (s *site) command(r release, args ...string) (out string) {
	s.t.Helper()
	s.eventually(func() (err error) {
		if out, err = s.try(r, args...); err != nil {
			return fmt.Errorf("replkv %q: %w\n%s", args, err, out)
		}
		return nil
	})
	return out
}

func (s *site) dial(endpoints ...string) *client.Client {
	secret, err := os.ReadFile(s.secretFile)
	s.must(err)
	db, err := client.Dial(client.Config{Endpoints: endpoints, Secret: string(secret), RequestTimeout: timeout})
	s.must(err)
	s.t.Cleanup(func() { db.Close() })
	return db
}

func (s *site) start(m *process.Member, app string) {
	s.runs[m] = fmt.Sprint(s.name, "-", m.ID, len(s.journals))
	journal := filepath.Join(s.dir, s.runs[m]+".jsonl")
	s.must(os.WriteFile(journal, nil, 0o600))
	s.journals = append(s.journals, journal)
	s.must(m.Start(exec.Command(app, "-id", m.ID, "-dir", m.Dir, "-peers", s.Table(nil),
		"-secret-file", s.secretFile, "-archive", s.archive, "-journal", journal, "-run", s.runs[m])))
}

// open starts all members, and records all changes.
func (s *site) open(app string) {
	for _, m := range s.Members {
		s.start(m, app)
	}
	// A restored cluster moves the beginning of its history before its first write.
	s.must(s.Members[0].Await("the member is ready", timeout))
	first := s.dial(s.Members[0].Addr)
	_, err := first.Set(s.t.Context(), "opened", []byte(s.name))
	s.must(err)
	_, err = first.Get(s.t.Context(), "opened")
	s.must(err)
	status, err := first.Status(s.t.Context())
	s.must(err)
	var watch sync.WaitGroup
	watch.Go(func() { s.record(s.t.Context(), kv.Revision(status.CompactedRevision)) })
	s.t.Cleanup(watch.Wait)
}

func (s *site) record(ctx context.Context, after kv.Revision) {
	for change, err := range s.db.Watch(ctx, kv.Prefix(""), kv.FromRevision(after+1), kv.WithProgress(time.Second)) {
		s.mu.Lock()
		s.watchErr = err
		s.watched = max(s.watched, change.Revision)
		for _, e := range change.Events {
			s.events = append(s.events, event{e, change.Revision, time.Now()})
		}
		s.mu.Unlock()
	}
}

func (s *site) revision() kv.Revision {
	rev, err := s.db.Revision(s.t.Context())
	s.must(err)
	return rev
}

func (s *site) readJournal(name string) (acks []ack) {
	text, err := os.ReadFile(name)
	s.must(err)
	whole := text[:bytes.LastIndexByte(text, '\n')+1]
	for line := range bytes.Lines(whole) {
		var a ack
		s.must(json.Unmarshal(line, &a))
		if a.Error != "" {
			s.t.Fatalf("a call has failed: %+v", a)
		}
		acks = append(acks, a)
	}
	return acks
}

// ledger returns the calls so far, a revision that includes them, and at least the changes up to
// that revision.
func (s *site) ledger() (ledger, kv.Revision) {
	l := ledger{acks: slices.Clone(s.inherited.acks)}
	for _, name := range s.journals {
		l.acks = append(l.acks, s.readJournal(name)...)
	}
	rev := s.revision()
	s.eventually(func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.must(s.watchErr)
		if s.watched < rev {
			return fmt.Errorf("the watch is at revision %d of %d", s.watched, rev)
		}
		l.events = slices.Concat(s.inherited.events, s.events)
		return nil
	})
	return l, rev
}

// awaitTraffic waits until each of the members has made more calls of each kind.
func (s *site) awaitTraffic(members ...*process.Member) {
	s.t.Helper()
	since := time.Now()
	for _, m := range members {
		s.eventually(func() error {
			if !m.Up() {
				s.t.Fatalf("%s has exited: %v", s.runs[m], m.Wait())
			}
			missing := map[string]int{"session": 10, "renewal": 1, "rate": 10, "record": 10, "job": 10, "lock": 2}
			for _, a := range s.readJournal(filepath.Join(s.dir, s.runs[m]+".jsonl")) {
				if a.Began.After(since) {
					missing[a.Kind]--
				}
			}
			for kind, n := range missing {
				if n > 0 {
					return fmt.Errorf("%s makes no progress with calls of the kind %q", s.runs[m], kind)
				}
			}
			return nil
		})
	}
}

// endTraffic leaves the members running.
func (s *site) endTraffic() {
	for _, m := range s.Members {
		s.must(m.In.Close())
	}
	for _, m := range s.Members {
		s.must(m.Await("the traffic has ended", timeout))
	}
}

func (s *site) roles() (leader *process.Member, followers []*process.Member) {
	s.eventually(func() error {
		status, err := s.db.Status(s.t.Context())
		i := slices.IndexFunc(s.Members, func(m *process.Member) bool { return m.ID == status.GetLeaderId() })
		if i < 0 {
			return fmt.Errorf("no leader is known: %v", err)
		}
		leader = s.Members[i]
		followers = slices.Concat(s.Members[:i], s.Members[i+1:])
		return nil
	})
	return leader, followers
}

func (s *site) awaitFormat(want uint32) {
	s.t.Helper()
	s.eventually(func() error {
		status, err := s.db.Status(s.t.Context())
		if err == nil && status.Format != want {
			return fmt.Errorf("the format is %d, want %d", status.Format, want)
		}
		return err
	})
}
