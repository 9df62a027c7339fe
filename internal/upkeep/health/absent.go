package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// This file has all advice about members that are down or missing. A member's verdict, the
// command's report and the page only print it, so they cannot contradict each other.

// absent is a member that does not answer, or whose store has stopped.
type absent struct {
	id, addr string
	name     string // how the advice calls it
	fault    Fault
	managed  bool   // the cluster changes its members by itself
	quorum   bool   // the others have one without it
	replace  string // how an operator replaces it
}

// byHand is absent.replace for a reader who has no command.
const byHand = "remove it from the cluster, and add it again with an empty directory"

// whenDown is the advice for a member that does not answer.
func (a absent) whenDown() string {
	switch {
	case a.managed && a.quorum && a.fault == "":
		return fmt.Sprintf("start %s again, or wait until a spare or a new replica has taken its place", a.name)
	case a.managed && a.quorum && a.fault == FaultEmpty:
		return fmt.Sprintf("wait until %s has joined again by itself", a.name)
	case a.fault.text() == "" && !a.quorum: // a member cannot be replaced without one
		return fmt.Sprintf("start %s again, with its directory", a.name)
	case a.fault.text() == "":
		return fmt.Sprintf("start %s again. If its disk is lost, %s", a.name, a.replace)
	case a.fault == FaultEmpty && a.quorum:
		return fmt.Sprintf("%s. If its disk is lost, %s", a.fault.advice(a.id, a.addr), a.replace)
	}
	return a.fault.advice(a.id, a.addr)
}

// whenStopped is the advice for a member that err has stopped. restore says how to restore a
// backup.
func (a absent) whenStopped(err error, restore string) string {
	corrupt := errors.Is(err, kv.ErrCorrupt)
	switch {
	case errors.Is(err, kv.ErrRemoved):
		return "switch it off"
	case errors.Is(err, kv.ErrFormatTooNew):
		return "start it with a newer release"
	case disk.Full(err):
		return "free space or inodes on its disk, or raise its user's disk quota, and start it again"
	case a.managed && a.quorum:
		return fmt.Sprintf("restart %s. If it does not start, move its directory aside; it then joins again by itself", a.name)
	case errors.Is(err, kv.ErrStaleIdentity):
		return a.replace
	case corrupt && !a.quorum:
		return fmt.Sprintf("the files of %s are damaged. If it does not start again, keep its directory, and %s", a.name, restore)
	case corrupt:
		return fmt.Sprintf("the files of %s are damaged. Restart it, so that the others repair it. If it does not start, move its directory aside, and %s", a.name, a.replace)
	case a.quorum:
		return fmt.Sprintf("restart %s. If its disk has failed, stop it and %s", a.name, a.replace)
	}
	return "restart " + a.name
}

// forQuorum is the advice for a cluster that lacks these voters. lost is true if the others are too
// few.
func forQuorum(voters []absent, lost bool) string {
	var stopped, steps []string
	var noun string // "member" if the names have it
	for _, a := range voters {
		if step := a.fault.advice(a.id, a.addr); step != "" {
			steps = append(steps, step)
		} else {
			stopped, noun = append(stopped, a.id), strings.TrimSuffix(a.name, a.id)
		}
	}
	if len(stopped) == 1 {
		steps = append(steps, "start "+noun+stopped[0]+" again, with the same directory")
	} else if len(stopped) > 1 {
		steps = append(steps, "start "+strings.Replace(noun, "member", "members", 1)+list(stopped)+" again, with the same directories")
	}
	if lost {
		return strings.Join(steps, "; ") + ". If too few of them can ever come back, see: replkv recover --help"
	}
	return strings.Join(steps, "; ")
}

// forVoteless is the advice for a cluster that elects no leader, because some voters may not vote.
// Only a leader can change that, so waiting does not help.
func forVoteless(ids []string, voters []absent) string {
	why := list(ids) + " may not vote until a leader has accepted its directory"
	others := slices.DeleteFunc(voters, func(a absent) bool { return slices.Contains(ids, a.id) })
	if len(others) == 0 {
		return why + ". If the other voters are no majority, see: replkv recover --help"
	}
	return why + ", so the other voters are needed: " + forQuorum(others, true)
}

// These two are the advice for a cluster without a problem, which its verdict therefore leaves out.
const (
	ForUpgrade   = "upgrade the cluster " + noWayBack
	ForFewVoters = "To survive the loss of a machine, run three"
)

const noWayBack = "when you no longer need to go back to the previous release"
