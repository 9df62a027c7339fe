package membership

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/internal/member/autopilot"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/internal/member/tracker"
)

// This file keeps the member's local membership state, an autopilot.Standing.

// standing holds an autopilot.Standing that any goroutine may read.
type standing struct {
	now      atomic.Pointer[autopilot.Standing]
	changing sync.Mutex
}

// get returns the current state, which must not be changed.
func (s *standing) get() *autopilot.Standing { return s.now.Load() }

// change replaces the state by a changed copy. change must not block.
func (s *standing) change(change func(*autopilot.Standing)) {
	s.changing.Lock()
	defer s.changing.Unlock()
	next := *s.get()
	change(&next)
	s.now.Store(&next)
}

// firstStanding decides, while the store is being opened, whether the member may vote right away.
func firstStanding(cfg *Config) *autopilot.Standing {
	s := &autopilot.Standing{Restored: cfg.Voters > 0 && cfg.Dir.Marked(datadir.AwaitsVoters)}
	if cfg.Voters >= autopilot.MinBootstrapVoters && cfg.Dir.Marked(datadir.NeverReady) {
		s.Gate, s.NotReadyReason = autopilot.GateClosed, "it has not been ready since it joined"
	}
	s.SplitBrain.Checked = !cfg.Wait || cfg.Dir.Identity.Cluster() == [16]byte{} // an empty member asks the others before it joins
	if cfg.archived() {
		s.Archive = autopilot.UnlistedArchive
	}
	if !cfg.FindAddr {
		s.Addr = cfg.Addr
	}
	switch id := cfg.Dir.Identity; {
	case cfg.Dir.Lost != "":
		s.Unconfirmed = "it has lost acknowledged data: " + cfg.Dir.Lost
	case id.Lost():
		s.Unconfirmed = "it lost acknowledged data before an earlier start and has not caught up since"
	case !id.Settled():
		s.Unconfirmed = "its directory is new, and the cluster has not confirmed it yet"
	}
	if cfg.Dir.Identity.Lost() {
		cfg.Logger.Warn("this member will not vote until it has caught up", "why", s.Unconfirmed)
	}
	return s
}

// MayVote returns an error if this member must not vote yet.
func (mgr *Manager) MayVote() error {
	if why := mgr.standing.get().MayVote(); why != nil {
		return fmt.Errorf("%s %s: %w", tracker.NoVote, mgr.cfg.ID, why)
	}
	return nil
}

// CheckVote returns an error if a request to vote or to start an election must not be passed to
// raft.
func (mgr *Manager) CheckVote(lastLogIndex uint64) error {
	if lastLogIndex == 0 {
		mgr.cfg.Node.Asked() // this request is a TimeoutNow
	}
	return mgr.MayVote()
}

// noteRegistered confirms the directory once the applied state contains this member's current
// start.
func (mgr *Manager) noteRegistered() {
	id := mgr.cfg.Dir.Identity
	registered := func(s *autopilot.Standing) bool {
		if !s.Registered.IsZero() || s.Out != nil {
			return false
		}
		m, ok := mgr.cfg.Dir.State.Member(mgr.cfg.ID)
		return ok && m.Incarnation == id.Recorded().Incarnation && m.Start == id.Present
	}
	if !registered(mgr.standing.get()) { // the usual case takes no lock
		return
	}
	mgr.standing.change(func(s *autopilot.Standing) {
		if registered(s) {
			s.Registered, s.Unconfirmed = time.Now(), ""
			s.FirstCheckDone = s.FirstCheckDone || (s.Gate == autopilot.NoGate && len(mgr.cfg.Dir.Sources()) == 0) // it has caught up with its own state
			mgr.cfg.Go(mgr.recordRegistered)
		}
	})
}

// recordRegistered notes on disk that the cluster knows the current start, so that earlier starts
// can be forgotten.
func (mgr *Manager) recordRegistered() {
	if mgr.cfg.Dir.Log.BelowFloor() {
		if err := mgr.cfg.Dir.Log.Whole(); err != nil {
			return // the guard has stopped the store
		}
		mgr.cfg.Logger.Info("this member has caught up and may vote again")
	}
	if err := mgr.cfg.Dir.Identity.Known(); err != nil {
		mgr.cfg.Fatal(err)
		return
	}
	mgr.introduce()
}

// setOut records why the member is out of the cluster, or nil once it is in again. Either way, it
// must be confirmed anew.
func (mgr *Manager) setOut(why error) {
	mgr.standing.change(func(s *autopilot.Standing) {
		s.Out = why
		s.Doubt = nil
		s.Registered = time.Time{}
		s.Unconfirmed = "it has joined again, and has not caught up yet"
	})
	mgr.introduce()
}

// flushMembers flushes the state whenever its members or its format have changed. After a crash,
// this member has only the flushed state until there is a leader again, but it must already know
// which directories to refuse.
func (mgr *Manager) flushMembers() {
	mgr.flush.Run(mgr.cfg.Ctx, func() {
		mgr.cfg.Failing.Retry(mgr.cfg.Ctx, "could not write the list of members to disk", func() error {
			obsolete := mgr.addressesObsolete() // first, so that the flush covers the data that replaces them
			_, err := mgr.cfg.Dir.Flush()
			if err == nil && obsolete {
				err = mgr.deleteAddresses()
			}
			return errors.Join(err, mgr.recordLineage())
		})
	})
}

// self returns all that this member knows of itself.
func (mgr *Manager) self() *autopilot.LocalMember {
	id := mgr.cfg.Dir.Identity
	recorded, token := id.Recorded(), id.Token()
	m := &autopilot.LocalMember{Settings: mgr.settings, Standing: *mgr.standing.get(), NodeFacts: autopilot.NodeFacts{Now: time.Now(), Token: token[:],
		ProcessID: processOf(recorded.Incarnation, Starts(recorded.Starts)), Cluster: mgr.Cluster(), Lineage: mgr.Lineage(), HasData: mgr.Running(), AtMostFirstEntry: mgr.blank(), NeverHadEntries: mgr.newestIndex() == 0 && !id.HasLost(),
		Members: datadir.Members(mgr.cfg.Node.Configuration())}}
	m.PromisedClusterID = id.PromisedCluster
	if m.Search == autopilot.ByList && m.Cluster == [16]byte{} {
		m.ListClusterID = id.CanBootstrap()
	}
	for i, x := range m.Members {
		if x.Addr == datadir.LocalAddr { // a former single store has yet to record its address
			m.Members[i].Addr = ""
		}
		if addr, ok := mgr.peers.Resolve(x.ID); ok {
			m.ReportedAddrs = append(m.ReportedAddrs, addr)
		}
	}
	m.Leader, _, _ = mgr.cfg.Node.Leader()
	m.Leads = mgr.cfg.Node.Leading()
	return m
}

// Joined reports whether this member belongs to a cluster.
func (mgr *Manager) Joined() bool { return mgr.Cluster() != [16]byte{} }

// Cluster returns the ID of the cluster, or zero if this member has not joined one yet.
func (mgr *Manager) Cluster() [16]byte { return mgr.cfg.Dir.Identity.Cluster() }

// Running reports whether this member has ever had more data than its cluster began with.
func (mgr *Manager) Running() bool {
	return !mgr.cfg.Dir.Identity.AtOrigin(max(mgr.cfg.Node.Raft().LastIndex(), mgr.cfg.Dir.FloorIndex))
}

// blank reports whether this directory has at most the first entry, which all histories of a
// cluster share.
func (mgr *Manager) blank() bool { return mgr.newestIndex() <= 1 }

// newestIndex returns the newest entry that this directory is known to have had.
func (mgr *Manager) newestIndex() uint64 {
	return max(mgr.cfg.Node.Raft().LastIndex(), mgr.cfg.Dir.FloorIndex, mgr.cfg.Dir.State.State().Index)
}
