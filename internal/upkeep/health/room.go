package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv/store/disk"
)

// This file has the reasons and the advice about members that wait for a repair, and lack the disk space for it.

// Shortage is described by datadir.Shortage.
type Shortage struct {
	Lacks     disk.Resource
	Refuses   bool
	Dir       string
	Deletable []string
}

const (
	// storesNothing follows the ID of a member that refuses entries, in its own reason and in the leader's problem.
	storesNothing = " stores no entries, because it waits for a repair and its disk is full"
	// fewStore begins the problem of a cluster that cannot commit without such members.
	fewStore = "too few voters store entries"
)

// AboutRoom reports whether a reason or a problem names a member that refuses entries.
func AboutRoom(text string) bool { return strings.Contains(text, storesNothing) }

// roomProblem returns the leader's problem with followers that refuse entries, or "". down lists those that do not answer.
func (l *Leading) roomProblem(down []string) string {
	var problem string
	var storing Voters
	for i := range l.Members {
		p := &l.Members[i]
		answers := !slices.Contains(down, p.ID)
		if p.Voter {
			storing.Add(answers && !p.Full)
		}
		if answers && p.Full && (problem == "" || p.Voter) {
			problem = "member " + p.ID + storesNothing
		}
	}
	if problem != "" && !storing.HasQuorum() {
		return fmt.Sprintf("%s, %d of %d: %s", fewStore, storing.Up, storing.All, problem)
	}
	return problem
}

// forOwnRoom says what to do about this member's shortage.
func forOwnRoom(f *Facts) string {
	s := &f.Shortage
	text := fmt.Sprintf("%s, which holds %s; the member then repairs itself", makeRoom(s.Lacks, "member "+f.ID), s.Dir)
	if len(s.Deletable) > 0 {
		text += ". If you trust the data of the other members, you can delete what earlier repairs have kept there: " + list(s.Deletable)
	}
	if f.RepairErr != nil {
		text += fmt.Sprintf(". The last attempt failed: %v", f.RepairErr)
	}
	return text
}

// forOthersRoom says what to do about the result of roomProblem.
func forOthersRoom(f *Facts) string {
	before, _, _ := strings.Cut(f.Leader.Problem, storesNothing)
	_, id, _ := strings.Cut(before, "member ")
	text := makeRoom(disk.Bytes, "member "+id) + "; its own advice names the directory, and what you can delete there"
	if len(f.Leader.Down) > 0 {
		text += ". Also start " + list(f.Leader.Down) + " again"
	}
	return text
}
