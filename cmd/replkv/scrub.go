package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/input"
)

// scrubResult is the outcome of one member's scrub.
type scrubResult string

const (
	scrubPassed  scrubResult = "passed"
	scrubFound   scrubResult = "found"   // damage or a difference
	scrubUnknown scrubResult = "unknown" // the scrub or the comparison could not run
)

// scrubbed describes one member's scrub. It also defines the JSON output.
type scrubbed struct {
	ID     string      `json:"id"`
	Result scrubResult `json:"result"`
	Bytes  int64       `json:"bytes"`
	Items  int64       `json:"items"`
	Reason string      `json:"reason,omitempty"`
}

// progressEvery is how often scrub shows how far a member has come.
const progressEvery = 2 * time.Second

func (a *app) scrubCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "scrub [ID...]", Short: "Verify the members' files and compare their data",
		Long: `Verify the checksums in the files of each member, or of the named ones, and compare their keys and
leases with those of all others. Members also do this by themselves, once a day. A member that is
damaged, or that differs from the majority, repairs itself. A member that has passed then erases from
its state the deleted values that have left the history; run replkv compact first for the latest ones.

The members scrub one after another, at a limited rate. --timeout applies only to finding the members.
Exit code: 0 all have passed; 1 something was found, or could not be checked.`,
		Example: "  replkv scrub\n  replkv scrub 2 -o json",
	}
	c := connects(cmd, timeout)
	cmd.RunE = func(cmd *cobra.Command, ids []string) error {
		members, err := c.scrubTargets(cmd.Context(), ids)
		if err != nil {
			return err
		}
		var all []scrubbed
		for _, m := range members {
			s, err := a.scrub(cmd.Context(), c, m)
			if err != nil {
				return err
			}
			all = append(all, s)
			if !a.json {
				fmt.Fprintln(a.out, s)
			}
		}
		if a.json {
			if err := a.printJSON(all); err != nil {
				return err
			}
		}
		if slices.ContainsFunc(all, func(s scrubbed) bool { return s.Result != scrubPassed }) {
			fmt.Fprintln(a.err, "next: replkv status shows whether a repair is needed or under way")
			return exitCode(exitFailed)
		}
		return nil
	}
	return cmd
}

func (s scrubbed) String() string {
	if s.Result == scrubPassed {
		return fmt.Sprintf("member %s: passed: %s of files verified, %d keys compared", cell(s.ID), input.FormatBytes(s.Bytes), s.Items)
	}
	return fmt.Sprintf("member %s: %s: %s", cell(s.ID), s.Result, escaped(s.Reason))
}

// scrubTargets returns the members with these IDs, or all members.
func (c *connection) scrubTargets(ctx context.Context, ids []string) ([]*replkvv1.Member, error) {
	s, err := c.survey(ctx)
	if err != nil {
		return nil, err
	}
	members := s.Table().GetMembers()
	if len(members) == 0 {
		return nil, s.errNoLeader("no member of a cluster answers")
	}
	for _, id := range ids {
		if !slices.ContainsFunc(members, func(m *replkvv1.Member) bool { return m.GetId() == id }) {
			return nil, fmt.Errorf("%w: %s", replkv.ErrMemberNotFound, cell(id))
		}
	}
	return slices.DeleteFunc(members, func(m *replkvv1.Member) bool { return len(ids) > 0 && !slices.Contains(ids, m.GetId()) }), nil
}

// scrub runs a scrub on one member, and shows its progress. It gives up on a member that stops
// answering.
func (a *app) scrub(ctx context.Context, c *connection, m *replkvv1.Member) (scrubbed, error) {
	out := scrubbed{ID: m.GetId(), Result: scrubUnknown}
	conn, err := c.dial(m.GetAddress(), m.GetId())
	if err != nil {
		return out, err
	}
	defer conn.Close()
	member := replkvv1.NewClusterClient(conn)
	upkeep := func() (*replkvv1.Upkeep, error) {
		ctx, cancel := context.WithTimeout(ctx, c.timeout)
		defer cancel()
		res, err := member.Status(ctx, &replkvv1.StatusRequest{})
		if err == nil && res.GetId() != m.GetId() {
			err = fmt.Errorf("member %s answers at its address", res.GetId())
		}
		return res.GetUpkeep(), err
	}
	done := make(chan error, 1)
	go func() {
		_, err := member.Scrub(ctx, &replkvv1.ScrubRequest{})
		done <- err
	}()
	var u *replkvv1.Upkeep
	for running := true; running && err == nil; {
		select {
		case err = <-done:
			running = false
			if err == nil {
				u, err = upkeep()
			}
		case <-time.After(progressEvery):
			if u, err = upkeep(); err == nil && !a.json {
				fmt.Fprintf(a.err, "member %s: %s\n", cell(out.ID), progressText(u))
			}
		}
	}
	out.Bytes, out.Items = u.GetDoneBytes(), u.GetComparedItems()
	switch text := status.Convert(err).Message(); {
	case ctx.Err() != nil:
		return out, context.Cause(ctx)
	case status.Code(err) == codes.PermissionDenied, status.Code(err) == codes.Unauthenticated:
		return out, badUsage("%s: %s", m.GetAddress(), text)
	case status.Code(err) == codes.DataLoss:
		out.Result, out.Reason = scrubFound, text
	case err != nil:
		out.Reason = reason(err).Text
	case u.GetUnknown() != "":
		out.Reason = "its files are intact, but the comparison is incomplete: " + u.GetUnknown()
	default:
		out.Result = scrubPassed
	}
	return out, nil
}

func progressText(u *replkvv1.Upkeep) string {
	if u.GetDoneBytes() < u.GetTotalBytes() {
		return fmt.Sprintf("%s of %s verified", input.FormatBytes(u.GetDoneBytes()), input.FormatBytes(u.GetTotalBytes()))
	}
	return fmt.Sprintf("%d keys compared", u.GetComparedItems())
}
