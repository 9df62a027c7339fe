package replkv

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/internal/member/condition"
	"github.com/replkv/replkv/internal/member/consensus"
	"github.com/replkv/replkv/internal/upkeep/health"
	"github.com/replkv/replkv/store"
	"github.com/replkv/replkv/transport"
	"github.com/replkv/replkv/transport/peerpb"
)

// facts gathers what the verdict depends on. s may lack what follows from these facts.
func (db *DB) facts(s *Status, members []health.Peer) *health.Facts {
	f := &health.Facts{
		Now:             time.Now(),
		ElectionTimeout: db.cfg.ElectionTimeout,
		Allowance:       db.busy.Allowance(),
		ID:              s.ID,
		Addr:            s.Addr,
		Stopped:         s.Err,
		Members:         members,
	}
	db.addLeaderFacts(f, s)
	db.addDataFacts(f, s)
	db.addLeaseFacts(f, s)
	db.addArchiveFacts(f, s)
	db.addMembershipFacts(f)
	db.addNetworkFacts(f)
	for _, failure := range s.Failing {
		f.Failing = append(f.Failing, health.Failure{What: failure.What, Err: failure.Err})
	}
	return f
}

// addLeaderFacts adds how well this member follows the leader, and what the leader reports.
func (db *DB) addLeaderFacts(f *health.Facts, s *Status) {
	f.Leaderless = min(time.Since(s.LastContact), time.Since(db.began), time.Since(db.node.Bootstrapped()))
	f.MayVote = s.MayVote
	f.Committed = db.state.State().CommandTerm >= s.Term
	f.Unapplied = s.CommitIndex - s.AppliedIndex
	f.ReadWait = db.node.ReadWait()
	if e := s.LastElection; e.Planned && e.LeaderID == "" {
		f.Transfer = e.At
	}
	report := db.node.LeaderReport()
	if s.Role == "leader" {
		report = consensus.LeaderReport{ProbeReply: db.probeReply()}
	}
	code := report.ProbeReply.ProblemCode
	problem := health.Problem{Kind: health.ProblemKind(code.GetKind()), Member: code.GetMember(), Text: report.Problem}
	f.Leader = health.Leader{
		ID:      s.LeaderID,
		Err:     report.Err,
		Grade:   condition.Grade(report.Grade),
		Delay:   report.Delay,
		Problem: problem,
		Down:    report.Down,
		Up:      report.Up,
	}
}

// addDataFacts adds whether the state is whole, and has space to grow.
func (db *DB) addDataFacts(f *health.Facts, s *Status) {
	f.Damage = s.Scrub.Damage
	f.Difference = s.Comparison.Difference
	f.Others = s.Comparison.Others
	f.RepairErr = s.Repair.Err
	f.Kept = s.Repair.Kept
	f.Receiving = db.state.Transfers.Report()
	f.Grade, f.GradeCause = db.dir.Grade()

	f.QuotaExceeded = s.QuotaExceeded
	f.Disk = s.Disk
	f.Lacks = db.quota.Lacks()
	f.Shortage = health.Shortage(db.dir.Shortage())
}

func (db *DB) addLeaseFacts(f *health.Facts, s *Status) {
	f.Leases = int(db.state.LeaseTable.FromGrant.Load())
	f.MaxLeases = store.MaxGrantedLeases
	if db.leases.MayWriteOverdue() {
		f.Clearing = db.clearing()
	}
}

func (db *DB) addArchiveFacts(f *health.Facts, s *Status) {
	f.Archive = health.Archive{
		Lag:      s.Archive.Lag,
		MaxLoss:  db.cfg.Archive.MaxLoss,
		Err:      s.Archive.Err,
		Restores: db.cfg.autoRestores(),
	}
	if db.uploader != nil {
		r := db.uploader.Report()
		f.Archive.Alarm = r.Alarm.Err
		f.Archive.Advice = r.Alarm.Advice
		f.Archive.RestoreAtRisk = r.RestoreAtRisk
		f.Archive.BlocksReadiness = r.BlocksReadiness
		f.Archive.Superseded = r.Superseded
		f.Archive.Refusal = db.uploader.Refusal()
	}
}

// addMembershipFacts adds how far this member has come in joining or leaving its cluster.
func (db *DB) addMembershipFacts(f *health.Facts) {
	place := db.members.Report()
	if len(f.Members) == 0 {
		f.NotJoined = db.calls.NoLeader()
		f.Refused = place.Refused
	}
	f.JoinsByItself = db.cfg.Secret != "" || db.cfg.waits() || db.cfg.Voters > 0
	f.Pending = place.Pending
	f.OldFormat = db.members.CheckFormat()
	f.Unlocated = place.Unlocated
	f.Held = place.Held
	f.Stopping = place.Stopping
	f.Managed = db.members.Wanted() > 0
	f.Foreign = place.Foreign
	f.Rivals = place.Rivals
}

// addNetworkFacts adds what may keep others from reaching this member.
func (db *DB) addNetworkFacts(f *health.Facts) {
	f.Certificate.Expires, f.Certificate.Warning = db.certificate.Expiry()
	if db.late != nil {
		f.Unbound = db.late.Err()
	}
	if db.listener != nil {
		f.Listens = db.listener.Addr().String()
	}
}

// peerFacts returns what this member knows about some members.
func (db *DB) peerFacts(members []raft.Server) []health.Peer {
	out := make([]health.Peer, len(members))
	for i, m := range members {
		p := db.members.Peer(string(m.ID))
		row, _ := db.state.Member(string(m.ID))
		out[i] = health.Peer{
			ID:      string(m.ID),
			Addr:    string(m.Address),
			Voter:   m.Suffrage == raft.Voter,
			Spare:   m.Suffrage != raft.Voter && row.Spare,
			Peer:    p,
			Refusal: transport.RefusedAs(p.Err),
		}
	}
	return out
}

// probeReply returns this member's answer to a probe.
func (db *DB) probeReply() transport.ProbeReply {
	c := db.node.ProbeReply()
	if _, _, self := db.node.Leader(); !self {
		// Only a member that takes this one for the leader reads this. A nonvoter may do so for
		// three election timeouts.
		c.Problem = fmt.Sprintf("member %s has given up the leadership", db.cfg.ID)
		c.ProblemCode = &peerpb.ProblemCode{Kind: uint32(health.ProblemOther)}
		return c
	}
	l := health.Leading{
		Now:             time.Now(),
		ElectionTimeout: db.busy.Allow(db.cfg.ElectionTimeout),
		ID:              db.cfg.ID,
		Members:         db.peerFacts(db.node.Configuration().Servers),
		LastIndex:       db.node.Raft().LastIndex(),
		Damaged:         db.scrubStatus().Damage != nil,
		Sending:         c.Sending > 0,
		SlowCommits:     db.node.SlowCommits(),
		Wanted:          db.members.Wanted(),
		CrowdedZone:     db.members.CrowdedZone(),
		ExpiryDelay:     db.leases.Delay(),
		BytesFrom:       db.dir.Log.BytesFrom,
	}
	l.NoMajority = db.members.CheckMajority() != nil
	l.Refusal = db.archiveRefusal()
	grade, _ := db.dir.Grade()
	problem, down := l.Report()
	c.Problem = problem.Text
	c.Down = down
	c.Up = l.Up()
	c.Grade = uint8(grade)
	c.ClearingMs = command.Millis(db.leases.Clearing())
	c.WriteTimesMs = db.node.WriteTimes()
	if problem.Text != "" {
		c.ProblemCode = &peerpb.ProblemCode{Kind: uint32(problem.Kind), Member: problem.Member}
	}
	return c
}
