package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/secret"
)

type health string

const (
	healthy  health = "HEALTHY"
	degraded health = "DEGRADED"
	noQuorum health = "NO QUORUM"
)

// report is the output of the status command. It also defines the JSON output.
type report struct {
	Cluster     string          `json:"cluster,omitempty"`
	Health      health          `json:"health"`
	Summary     string          `json:"summary"`
	Leader      string          `json:"leader,omitempty"`
	LeaderSince *time.Time      `json:"leaderSince,omitempty"`
	Format      uint32          `json:"format,omitempty"` // 0 if all members run a release of format 1
	Members     []*memberReport `json:"members"`
	Archive     *archiveReport  `json:"archive,omitempty"`
	Next        string          `json:"next"`

	now      time.Time // according to the leader's clock, like the times above
	electing bool      // a majority responds, so there may be a leader soon
}

type memberReport struct {
	ID                 string     `json:"id"`
	Address            string     `json:"address"`
	Voter              bool       `json:"voter"`
	Up                 bool       `json:"up"`
	Role               string     `json:"role"` // leader, follower, candidate, non-voter, spare, up, stopped, cut off or down
	Lag                *uint64    `json:"lag,omitempty"`
	Seen               *time.Time `json:"seen,omitempty"`
	Disk               string     `json:"disk,omitempty"`
	StateBytes         int64      `json:"stateBytes,omitempty"`
	QuotaBytes         int64      `json:"quotaBytes,omitempty"`
	CertificateExpires *time.Time `json:"certificateExpires,omitempty"`
	Version            string     `json:"version,omitempty"`
	NewestFormat       uint32     `json:"newestFormat,omitempty"`
	Problem            string     `json:"problem,omitempty"`
	Kept               []string   `json:"kept,omitempty"` // see replkv.RepairStatus

	advice string // what to do about the problem
}

// survey contains the members' responses to a status request.
type survey struct {
	answers  map[string]*replkvv1.StatusResponse // by ID
	failures map[string]string                   // why there is no response, by address
	refused  error                               // set if a member has rejected the request for lack of permission
	unserved error                               // set if a server lacks the admin service
	expiry   time.Duration                       // see connection
	rivals   []string                            // members of other clusters that serve clients
}

// survey asks the endpoints for their status, and then every other member that they know of.
func (c *connection) survey(ctx context.Context) (*survey, error) {
	if _, err := c.tls(); err != nil {
		return nil, err // every call would fail with this error
	}
	s := &survey{answers: map[string]*replkvv1.StatusResponse{}, failures: map[string]string{}, expiry: c.expiry}
	targets := map[string]string{} // address -> ID
	for _, addr := range c.endpoints {
		targets[addr] = ""
	}
	for len(targets) > 0 {
		c.askAll(ctx, s, targets)
		targets = map[string]string{}
		for _, m := range s.table().GetMembers() {
			if _, failed := s.failures[m.GetAddress()]; s.answers[m.GetId()] == nil && !failed {
				targets[m.GetAddress()] = m.GetId()
			}
		}
	}
	if len(s.answers) == 0 && s.refused != nil {
		return nil, s.refused
	}
	if len(s.answers) == 0 && s.unserved != nil { // the cluster may be healthy
		return nil, s.unserved
	}
	return s, nil
}

// askAll asks several members concurrently.
func (c *connection) askAll(ctx context.Context, s *survey, targets map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout/3) // leaves time for other members if one does not respond
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for addr, id := range targets {
		wg.Go(func() {
			res, err := c.ask(ctx, addr, id)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				s.failures[addr] = err.Error()
				if errors.As(err, new(usageError)) {
					s.refused = err
				} else if errors.As(err, new(unserved)) {
					s.unserved = err
				}
				return
			}
			s.answers[res.GetId()] = res
			if id != "" && res.GetId() != id {
				s.failures[addr] = "member " + res.GetId() + " answers there"
			}
		})
	}
	wg.Wait()
}

// Of the responses that ok accepts, newest returns the one with the newest list of members. If two
// clusters have never changed their members, the one with fewer members is probably the empty one.
func (s *survey) newest(ok func(*replkvv1.StatusResponse) bool) (newest *replkvv1.StatusResponse) {
	age := func(res *replkvv1.StatusResponse) []int {
		return []int{int(res.GetMembershipIndex()), len(res.GetMembers())}
	}
	for _, id := range slices.Sorted(maps.Keys(s.answers)) {
		if res := s.answers[id]; ok(res) && (newest == nil || slices.Compare(age(res), age(newest)) > 0) {
			newest = res
		}
	}
	return newest
}

// leader returns the response from a leader that a quorum has confirmed. There may be two such
// leaders, because a founding member that lost its disk may have started an empty cluster.
func (s *survey) leader() *replkvv1.StatusResponse {
	return s.newest(func(res *replkvv1.StatusResponse) bool { return res.GetRole() == "leader" && res.GetReady() })
}

// table returns the response whose list of members the report uses.
func (s *survey) table() *replkvv1.StatusResponse {
	return cmp.Or(s.leader(), s.newest(func(*replkvv1.StatusResponse) bool { return true }))
}

const oldRelease = "its release does not know the cluster's format"

// dropStrangers removes responses from members of other clusters. After a recovery, an old member
// that was thought to be lost may have come back.
func (s *survey) dropStrangers(table *replkvv1.StatusResponse) {
	for _, id := range slices.Sorted(maps.Keys(s.answers)) {
		if res := s.answers[id]; !bytes.Equal(res.GetCluster(), table.GetCluster()) {
			delete(s.answers, id)
			if res.GetReady() {
				s.rivals = append(s.rivals, fmt.Sprintf("%s at %s (cluster %.8s)", id, res.GetAddress(), clusterText(res.GetCluster())))
			}
			why := "a member of another cluster answers there"
			if clusterText(res.GetCluster()) == "" {
				if why = "it has not joined yet"; max(res.GetNewestFormat(), 1) < table.GetFormat() {
					why = oldRelease
				}
			}
			s.failures[res.GetAddress()] = why
		}
	}
}

// serves reports whether any member has just confirmed that it can reach a quorum.
func (s *survey) serves() bool {
	for _, res := range s.answers {
		if res.GetReady() {
			return true
		}
	}
	return false
}

// full returns the ID of a member whose full disk causes writes to be refused, or "". A full disk
// on the leader is enough. Full disks on other members matter only if the remaining members are not
// a majority.
func (s *survey) full() (id string) {
	full := 0
	for _, res := range s.answers {
		if res.GetDisk() == "full" {
			full++
			id = max(id, res.GetId())
		}
	}
	if leader := s.leader(); leader.GetDisk() == "full" {
		return leader.GetId()
	} else if 2*full < len(s.table().GetMembers()) {
		return ""
	}
	return id
}

// report evaluates the responses.
func (s *survey) report() *report {
	r := &report{now: time.Now(), Members: []*memberReport{}}
	if len(s.answers) == 0 {
		var why []string
		for _, addr := range slices.Sorted(maps.Keys(s.failures)) {
			why = append(why, addr+": "+s.failures[addr])
		}
		r.Health, r.Summary = noQuorum, "no member answers: "+strings.Join(why, "; ")
		r.Next = "start the members, or use --endpoints to name one that is running"
		switch says := func(text string) bool { return strings.Contains(r.Summary, text) }; {
		case says(secret.ErrOtherSecret.Error()):
			r.Next = "give the cluster's secret with " + giveSecret
		case says(refusedCertificate):
			r.Next = "check your certificate, --cert, or your secret: the members refuse it"
		case says(secret.ErrNoSecret.Error()), says(giveSecret), says("does not use TLS"):
			r.Next = "give the kind of credentials that the members use"
		}
		return r
	}
	table := s.table()
	r.Cluster = clusterText(table.GetCluster())
	if len(table.GetMembers()) == 0 {
		r.Health, r.Summary = noQuorum, fmt.Sprintf("member %s has not joined a cluster yet", table.GetId())
		r.Next = "on a member of the cluster, run: " + suggest("member add", table.GetId(), table.GetAddress())
		if advice := table.GetHealthAdvice(); advice != "" && !strings.HasPrefix(advice, "add member") { // it needs no operator
			r.Summary, r.Next = table.GetHealthReason(), advice
		}
		return r
	}
	s.dropStrangers(table)
	for _, res := range s.answers {
		r.Format = max(r.Format, res.GetFormat())
	}
	leader := s.leader()
	peers := map[string]*replkvv1.PeerState{} // as seen by the leader
	if leader != nil {
		r.Leader = leader.GetId()
		if e := leader.GetLastElection(); e.GetLeaderId() == r.Leader {
			r.LeaderSince = timeOf(e.GetAt())
		}
		for _, m := range leader.GetMembers() {
			peers[m.GetId()] = m.GetPeer()
		}
		r.now = peers[r.Leader].GetLastContact().AsTime()
	}
	voters, up := 0, 0
	for _, m := range table.GetMembers() {
		row := s.member(m, peers[m.GetId()], r)
		r.Members = append(r.Members, row)
		if row.Voter {
			voters++
		}
		if row.Voter && row.Up {
			up++
		}
	}
	slices.SortFunc(r.Members, func(a, b *memberReport) int { return cmp.Compare(a.ID, b.ID) })
	r.conclude(s.serves(), voters, up)
	if v := verdictOf(leader); v.State == replkv.Unavailable && leader != nil { // it can confirm reads, but no majority stores its writes
		r.Health, r.Summary, r.Next = noQuorum, v.Reason+"; "+r.Summary, v.Advice
	} else if r.Health == healthy && leader != nil && v.State != replkv.Healthy {
		r.Health, r.Summary, r.Next = degraded, v.Reason, v.Advice
	}
	s.addArchive(r)
	if len(s.rivals) > 0 {
		if r.Health == healthy {
			r.Health = degraded
		}
		r.Summary += "; another cluster also accepts writes: " + strings.Join(s.rivals, ", ")
		r.Next = "decide which cluster is the right one, and stop the members of the other. Clients may be writing to both"
	}
	return r
}

// member returns a member's row in the table. peer is nil if there is no information from the
// leader.
func (s *survey) member(m *replkvv1.Member, peer *replkvv1.PeerState, r *report) *memberReport {
	own := s.answers[m.GetId()]
	row := &memberReport{ID: m.GetId(), Address: m.GetAddress(), Voter: m.GetVoter(), Up: true, Role: own.GetRole(),
		Kept: own.GetUpkeep().GetKept(), Disk: own.GetDisk(), StateBytes: own.GetStateBytes(), QuotaBytes: own.GetQuotaBytes(),
		CertificateExpires: timeOf(own.GetCertificateExpires()), Version: cmp.Or(own.GetVersion(), peer.GetVersion()),
		NewestFormat: cmp.Or(own.GetNewestFormat(), peer.GetNewestFormat())}
	if own.GetRole() == "follower" && !m.GetVoter() {
		row.Role = "non-voter"
		if peer.GetSpare() {
			row.Role = "spare"
		}
	}
	heard := false // whether the leader has heard from this member recently
	if peer != nil {
		row.Seen = timeOf(peer.GetLastContact())
		heard = row.Seen != nil && !isDown(s.leader(), peer, r.now)
		if unknown := peer.GetLag() > 0 && peer.GetLag() == s.leader().GetLastLogIndex(); row.ID != r.Leader && !unknown {
			row.Lag = &peer.Lag
		}
	}
	problem := func(text, advice string, args ...any) {
		row.Problem, row.advice = text, fmt.Sprintf(advice, args...)
	}
	failure := s.failures[row.Address]
	replace := suggest("member rm", row.ID) + " && " + suggest("member add --nonvoter", row.ID, row.Address)
	if row.Voter {
		replace = suggest("member replace", row.ID, row.ID, row.Address) + ". If its machine is lost, run: " + suggest("member replace", row.ID, "NEW", "ADDRESS")
	}
	repair := fmt.Sprintf("the files of %s are damaged. Restart it, so that the others repair it. If it does not start, move its directory aside, and run: %s", row.ID, replace)
	if members := own.GetMembers(); row.Voter && countVoters(members) < 3 { // it cannot be stopped without losing the quorum
		repair = fmt.Sprintf("the files of %s are damaged. If it does not start again, keep its directory, and see: replkv restore --help", row.ID)
	}
	v := verdictOf(own)
	switch {
	case own.GetError() != "" && strings.Contains(own.GetError(), replkv.ErrCorrupt.Error()):
		row.Up, row.Role = false, "stopped"
		problem(own.GetError(), "%s", repair)
	case own != nil && own.GetError() != "":
		row.Up, row.Role = false, "stopped"
		problem(own.GetError(), "restart %s. If its disk has failed, stop it and run: %s", row.ID, replace)
	case own == nil && heard && peer.GetLastError() == "":
		row.Role = "up" // the leader can reach it, but clients may not be able to
		if !row.Voter {
			row.Role = "non-voter"
		}
		problem("status: "+failure, "")
	case own == nil && failure == oldRelease:
		row.Up, row.Role = false, "down"
		problem(failure, "start %s with the release that the others run", row.ID)
	case own == nil && strings.HasPrefix(failure, "certificate "):
		row.Up, row.Role = false, "down"
		problem(failure, "correct the certificate of %s, or your --ca. Members load new files without a restart", row.ID)
	case own == nil:
		row.Up, row.Role = false, "down"
		problem(cmp.Or(failure, peer.GetLastError()), "start %s again. If its disk is lost, run: %s", row.ID, replace)
	case peer != nil && !heard:
		row.Up, row.Role = false, "cut off"
		problem("the leader cannot reach it: "+reason(peer.GetLastError()), "check the network and the certificates between %s and %s", r.Leader, row.ID)
	case v.Cause == replkv.CauseDamage, v.Cause == replkv.CauseDifference:
		problem(v.Reason, "%s", v.Advice)
	case v.Cause == replkv.CauseQuota && s.full() != "":
		problem("writes are refused: the disk of "+s.full()+" is full", "free space on the disk of %s. If it is the leader, run: replkv member lead", s.full())
	case v.Cause == replkv.CauseQuota:
		problem("writes are refused: the quota is exceeded", "delete keys, then run: replkv compact")
	case v.Cause == replkv.CauseDisk:
		problem("its disk is "+own.GetDisk(), "check for a full or slow disk on %s. If it is the leader, run: replkv member lead", row.ID)
	case r.Leader != "" && isOwn(v):
		problem(v.Reason, "%s", v.Advice)
	case r.Leader != "" && !own.GetReady(), isBehind(s.leader(), peer):
		problem("it is catching up", "wait until %s has caught up; run: replkv status --watch", row.ID)
	case row.CertificateExpires != nil && row.CertificateExpires.Sub(r.now) < s.expiry:
		problem("its certificate expires soon", "renew the certificate of %s", row.ID)
	}
	return row
}

func countVoters(members []*replkvv1.Member) (n int) {
	for _, m := range members {
		if m.GetVoter() {
			n++
		}
	}
	return n
}

// conclude determines whether the cluster is healthy and what the operator should do next.
func (r *report) conclude(serves bool, voters, up int) {
	quorum := voters/2 + 1
	var worst *memberReport // the member to deal with first
	var down []string
	for _, m := range r.Members {
		if m.Voter && !m.Up {
			down = append(down, m.ID)
		}
		if m.advice != "" && (worst == nil || worst.Up && !m.Up) {
			worst = m
		}
	}
	refused := ""
	for _, m := range r.Members {
		if serves && strings.HasPrefix(m.Problem, "writes are refused") { // this is worse than a missing member
			refused, worst = "; "+m.Problem, m
		}
	}
	spare := up - quorum
	switch {
	case !serves && up >= quorum:
		r.Health, r.electing = noQuorum, true
		r.Summary = fmt.Sprintf("%d of %d voters answer, but there is no leader", up, voters)
		r.Next = "run this again in a few seconds. If there is still no leader, check that the members can reach each other"
		if len(down) > 0 {
			r.Next += fmt.Sprintf(", and start %s again", strings.Join(down, " and "))
		}
		return
	case !serves:
		r.Health = noQuorum
		r.Summary = fmt.Sprintf("%d of %d voters answer, %d are needed", up, voters, quorum)
		r.Next = fmt.Sprintf("start %s again, with the same directories. If too few of them can ever come back, see: replkv recover --help", strings.Join(down, " and "))
		return
	case up < voters:
		r.Health = degraded
		r.Summary = fmt.Sprintf("%d of %d voters answer, %s", up, voters, losses(spare, "more may fail")) + refused
	case worst != nil && !worst.Up:
		r.Health = degraded
		r.Summary = fmt.Sprintf("member %s is %s: %s", worst.ID, worst.Role, worst.Problem)
	case worst != nil:
		r.Health = degraded
		r.Summary = fmt.Sprintf("member %s: %s", worst.ID, worst.Problem)
	case voters == 1:
		r.Health, r.Summary = healthy, "the only voter answers"
	default:
		r.Health = healthy
		r.Summary = fmt.Sprintf("all %d voters answer, %s", voters, losses(spare, "may fail"))
	}
	switch {
	case worst != nil:
		r.Next = worst.advice
	case r.keptAdvice() != "":
		r.Next = r.keptAdvice()
	case r.upgradeAdvice() != "":
		r.Next = r.upgradeAdvice()
	case voters < 3 && len(r.Members) > voters:
		r.Next = "wait until the new members vote, which they do once they have caught up. For others, run: replkv member promote ID"
	case voters < 3:
		r.Next = "nothing. To survive the loss of a machine, run three members: replkv serve --help"
	default:
		r.Next = "nothing"
	}
}

func losses(spare int, mayFail string) string {
	if spare <= 0 {
		return "the next loss stops it"
	}
	return fmt.Sprintf("%d %s", spare, mayFail)
}

func timeOf(t *timestamppb.Timestamp) *time.Time {
	if t == nil {
		return nil
	}
	out := t.AsTime()
	return &out
}
