package health

import (
	"fmt"
	"slices"

	"github.com/replkv/replkv/store/disk"
)

// This file has the reasons and the advice about members that wait for a repair, and lack the disk
// space for it.

// Shortage is described by datadir.Shortage.
type Shortage struct {
	Lacks     disk.Resource
	Refuses   bool
	Dir       string
	Deletable []string
}

// spaceProblem returns the leader's problem with followers that refuse entries, if any. down lists
// those that do not answer.
func (l *Leading) spaceProblem(down []string) (problem Problem) {
	var storing Voters
	for i := range l.Members {
		p := &l.Members[i]
		answers := !slices.Contains(down, p.ID)
		if p.Voter {
			storing.Add(answers && !p.Full)
		}
		if answers && p.Full && (problem.Text == "" || p.Voter) {
			problem = Problem{ProblemNoSpace, p.ID, "member " + p.ID + storesNothing}
		}
	}
	if problem.Text != "" && !storing.HasQuorum() {
		problem.Kind, problem.Text = ProblemFewStore, fmt.Sprintf("too few voters store entries, %d of %d: %s", storing.Up, storing.All, problem.Text)
	}
	return problem
}

// forOwnSpace says what to do about this member's shortage.
func forOwnSpace(f *Facts) string {
	s := &f.Shortage
	text := fmt.Sprintf("%s, which holds %s; the member then repairs itself", makeSpace(s.Lacks, "member "+f.ID), s.Dir)
	if len(s.Deletable) > 0 {
		text += ". If you trust the data of the other members, you can delete what earlier repairs have kept there: " + list(s.Deletable)
	}
	if f.RepairErr != nil {
		text += fmt.Sprintf(". The last attempt failed: %v", f.RepairErr)
	}
	return text
}

// forOthersSpace says what to do about the result of spaceProblem.
func forOthersSpace(f *Facts) string {
	text := makeSpace(disk.Bytes, "member "+f.Leader.Problem.Member) + "; its own advice names the directory, and what you can delete there"
	if len(f.Leader.Down) > 0 {
		text += ". Also start " + list(f.Leader.Down) + " again"
	}
	return text
}
