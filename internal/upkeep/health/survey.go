package health

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/rpc/dial"
)

// Survey contains the members' responses to the command's status requests.
type Survey struct {
	Now      time.Time
	Answers  map[string]*replkvv1.StatusResponse // by ID
	Failures map[string]dial.Reason              // why there is no response, by address
	Expiry   time.Duration                       // certificates that expire within this time are a problem

	// Suggest returns a command line for the operator to paste, and GiveSecret names the ways to
	// give a secret.
	Suggest    func(command string, args ...string) string
	GiveSecret string
}

// either returns the advice that works for this cluster. replkv-etcd leaves members and keys to
// etcdctl.
func (s *Survey) either(replkv, etcd string) string {
	if s.Table().GetRunsEtcd() {
		return etcd
	}
	return replkv
}

// Of the responses that ok accepts, newest returns the one with the newest list of members. If two
// clusters have never changed their members, the one with fewer members is probably the empty one.
func (s *Survey) newest(ok func(*replkvv1.StatusResponse) bool) (newest *replkvv1.StatusResponse) {
	age := func(res *replkvv1.StatusResponse) []int {
		return []int{int(res.GetMembershipIndex()), len(res.GetMembers())}
	}
	for _, res := range s.sorted() {
		if ok(res) && (newest == nil || slices.Compare(age(res), age(newest)) > 0) {
			newest = res
		}
	}
	return newest
}

// sorted returns the responses in the order of the members' IDs.
func (s *Survey) sorted() []*replkvv1.StatusResponse {
	return slices.SortedFunc(maps.Values(s.Answers), func(a, b *replkvv1.StatusResponse) int { return cmp.Compare(a.GetId(), b.GetId()) })
}

// leader returns the response from a leader that a quorum has confirmed. There may be two such
// leaders, because an initial member that lost its disk may have started an empty cluster.
func (s *Survey) leader() *replkvv1.StatusResponse {
	return s.newest(func(res *replkvv1.StatusResponse) bool { return res.GetRole() == "leader" && res.GetReady() })
}

// Table returns the response whose list of members counts, or nil if there is none.
func (s *Survey) Table() *replkvv1.StatusResponse {
	return cmp.Or(s.leader(), s.newest(func(*replkvv1.StatusResponse) bool { return true }))
}

// serves reports whether any member has just confirmed that it can reach a quorum.
func (s *Survey) serves() bool {
	return slices.ContainsFunc(s.sorted(), (*replkvv1.StatusResponse).GetReady)
}

// Outage returns why the members that answer serve no calls. It is empty if they do, or if none
// answers.
func (s *Survey) Outage() (reasons []string) {
	if len(s.Answers) == 0 || s.serves() {
		return nil
	}
	reasons = []string{cmp.Or(s.Table().GetHealthReason(), "no leader")}
	for _, m := range s.Table().GetMembers() {
		if text := m.GetPeer().GetLastError(); text != "" {
			reasons = append(reasons, m.GetId()+": "+dial.ParseReason(text).Text)
		}
	}
	return reasons
}

// cluster is a survey without the responses from members of other clusters. After a recovery, an
// old member that was thought to be lost may have come back.
type cluster struct {
	Survey
	strangers map[string]Fault // by address
	rivals    []string         // strangers that serve clients
}

func (s *Survey) clusterOf(table *replkvv1.StatusResponse) *cluster {
	c := &cluster{Survey: *s, strangers: map[string]Fault{}}
	c.Answers = maps.Clone(s.Answers)
	for _, res := range s.sorted() {
		id := ClusterText(res.GetCluster())
		a, b := res.GetLineage(), table.GetLineage()
		switch {
		case id == ClusterText(table.GetCluster()) && (a == nil || b == nil || bytes.Equal(a, b)):
			continue
		case id == ClusterText(table.GetCluster()):
			c.strangers[res.GetAddress()] = FaultOtherLineage
		case id != "":
			c.strangers[res.GetAddress()] = FaultOtherCluster
		case res.GetNewestFormat() < table.GetFormat():
			c.strangers[res.GetAddress()] = FaultOldRelease
		default:
			c.strangers[res.GetAddress()] = FaultEmpty
		}
		delete(c.Answers, res.GetId())
		if res.GetReady() {
			c.rivals = append(c.rivals, fmt.Sprintf("%s at %s (cluster %.8s)", res.GetId(), res.GetAddress(), id))
		}
	}
	return c
}

// ClusterText formats the ID of a cluster. It returns "" for that of a member that has not joined
// one.
func ClusterText(id []byte) string {
	if slices.ContainsFunc(id, func(b byte) bool { return b != 0 }) {
		return hex.EncodeToString(id)
	}
	return ""
}

// full returns the response of a member whose full disk causes writes to be refused, or nil. A full
// disk on the leader is enough. Full disks on other members matter only if the remaining members
// are not a majority.
func (s *Survey) full() *replkvv1.StatusResponse {
	full := slices.DeleteFunc(s.sorted(), func(res *replkvv1.StatusResponse) bool { return res.GetDisk() != "full" })
	if leader := s.leader(); leader.GetDisk() == "full" {
		return leader
	} else if len(full) == 0 || 2*len(full) < len(s.Table().GetMembers()) {
		return nil
	}
	return full[len(full)-1]
}

// seenFault returns the fault that the leader sees in a member or, if there is no leader, that
// another one sees.
func (s *Survey) seenFault(id string) Fault {
	views := s.sorted()
	if leader := s.leader(); leader != nil {
		views = []*replkvv1.StatusResponse{leader}
	}
	for _, res := range views {
		for _, m := range res.GetMembers() {
			fault := Fault(m.GetPeer().GetFault())
			if m.GetId() == id && fault.text() != "" {
				return fault
			}
		}
	}
	return ""
}
