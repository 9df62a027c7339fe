package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/upkeep/health"
	"github.com/replkv/replkv/kv"
)

// memberRow is the JSON form of a member.
type memberRow struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
	Zone    string `json:"zone,omitempty"` // only in the output of ls
}

func memberRows(members []kv.Member) []memberRow {
	out := []memberRow{}
	for _, m := range members {
		out = append(out, memberRow{ID: m.ID, Address: m.Addr, Voter: !m.Nonvoter})
	}
	slices.SortFunc(out, func(a, b memberRow) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// catchUp limits how long a new member may take to receive all data.
const catchUp = 10 * time.Minute

func (a *app) memberCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "member",
		Short: "List, add, replace, promote and remove members, and choose the leader",
		Long: `List, add, replace, promote and remove members, and choose the leader. You can use any
member as the endpoint. A change that could lose the quorum is refused with the reason. All of these
commands can be repeated.`,
		Example: `  replkv member replace 3 4 10.0.0.4:7000   # 3 is lost
  replkv member rm 4`,
	}
	var nonvoter, spare bool
	add := a.memberChange(catchUp, &cobra.Command{Use: "add ID ADDRESS", Args: cobra.ExactArgs(2),
		Short:   "Add a member, and wait until it has the data and votes",
		Example: "  replkv member add 4 10.0.0.4:7000              # already running: replkv serve --id 4 --join ...\n  replkv member add 5 10.0.0.5:7000 --nonvoter   # can be started later"},
		func(ctx context.Context, db *cluster, args []string) (kv.Membership, error) {
			if spare {
				return db.AddNonvoter(ctx, args[0], memberAddr(args[1]), kv.AsSpare())
			}
			if nonvoter {
				return db.AddNonvoter(ctx, args[0], memberAddr(args[1]))
			}
			return db.AddVoter(ctx, args[0], memberAddr(args[1]))
		})
	add.Flags().BoolVar(&nonvoter, "nonvoter", false, "add a learner, which receives the data but does not vote until it is promoted")
	add.Flags().BoolVar(&spare, "spare", false, "like --nonvoter, but the leader may promote it to replace a dead voter; see serve --replace-after")
	cmd.AddCommand(add, a.replaceCommand(), a.leaderCommand(),
		a.memberChange(timeout, &cobra.Command{
			Use:     "ls",
			Aliases: []string{"list"},
			Args:    cobra.NoArgs,
			Short:   "List the members",
			Example: "  replkv member ls"},
			listMembers),
		a.memberChange(catchUp, &cobra.Command{Use: "promote ID", Args: cobra.ExactArgs(1),
			Short:   "Make a non-voter a voter once it has caught up",
			Example: "  replkv member promote 5"},
			func(ctx context.Context, db *cluster, args []string) (kv.Membership, error) {
				return db.Promote(ctx, args[0])
			}),
		a.memberChange(timeout, &cobra.Command{
			Use:     "rm ID",
			Aliases: []string{"remove"},
			Args:    cobra.ExactArgs(1),
			Short:   "Remove a member permanently; its directory is never accepted again",
			Example: "  replkv member rm 4"},
			func(ctx context.Context, db *cluster, args []string) (kv.Membership, error) {
				return db.Remove(ctx, args[0])
			}),
		a.memberChange(timeout, &cobra.Command{Use: "lead [ID]", Args: cobra.MaximumNArgs(1),
			Short:   "Make another member the leader; \"member leader\" shows who it is",
			Example: "  replkv member lead 2\n  replkv member lead     # any other voter"},
			func(ctx context.Context, db *cluster, args []string) (kv.Membership, error) {
				if err := db.TransferLeadership(ctx, append(args, "")[0]); err != nil {
					return kv.Membership{}, err
				}
				return db.Members(ctx)
			}))
	return cmd
}

// membersCommand is "member ls" under the name that Consul has for it.
func (a *app) membersCommand() *cobra.Command {
	return a.memberChange(timeout, &cobra.Command{Use: "members", Args: cobra.NoArgs, Short: "List the members, like member ls", Example: "  replkv members"},
		listMembers)
}

func listMembers(ctx context.Context, db *cluster, _ []string) (kv.Membership, error) {
	return db.Members(ctx)
}

func (a *app) leaderCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "leader", Args: cobra.NoArgs, Short: "Print the ID of the leader",
		Long: "Print the ID of the leader. The exit code is 2 if no leader has a quorum.", Example: "  replkv member leader"}
	c := connects(cmd, timeout)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		r, err := c.report(cmd.Context())
		if err != nil {
			return err
		}
		i := slices.IndexFunc(r.Members, func(m *health.Row) bool { return m.ID == r.Leader })
		if i < 0 || r.Health == health.ClusterNoQuorum {
			return fmt.Errorf("%w: %s", kv.ErrNoLeader, r.Summary)
		}
		return a.printResult(memberRow{r.Leader, r.Members[i].Address, r.Members[i].Voter, r.Members[i].Zone}, cell(r.Leader))
	}
	return cmd
}

// memberChange makes cmd connect to the cluster, call do, and print the resulting list of members.
func (a *app) memberChange(timeout time.Duration, cmd *cobra.Command, do func(context.Context, *cluster, []string) (kv.Membership, error)) *cobra.Command {
	return withClient(timeout, cmd, func(ctx context.Context, db *cluster, args []string) error {
		m, err := do(ctx, db, args)
		if err != nil {
			return err
		}
		rows := memberRows(m.Members)
		if name := cmd.Name(); name == "ls" || name == "members" {
			db.addZones(ctx, rows)
		}
		if a.json {
			return a.printJSON(rows)
		}
		t := newTable(a.out, "ID", "ADDRESS", "VOTES")
		for _, m := range rows {
			votes := "no"
			if m.Voter {
				votes = "yes"
			}
			t.row(cell(m.ID), cell(m.Address), votes)
		}
		t.insert(3, "ZONE", func(i int) string { return rows[i].Zone })
		return t.print()
	})
}

// addZones asks the members for their zones, which the list of members does not have. It leaves out what it cannot learn.
func (c *connection) addZones(ctx context.Context, rows []memberRow) {
	if r := c.rights(); r != nil && !r.Status { // the members would log a refusal
		return
	}
	brief := *c
	brief.timeout = min(c.timeout, diagnoseTime)
	s, err := brief.survey(ctx)
	if err != nil {
		return
	}
	for _, m := range s.report().Members {
		if i := slices.IndexFunc(rows, func(row memberRow) bool { return row.ID == m.ID }); i >= 0 {
			rows[i].Zone = m.Zone
		}
	}
}

func (a *app) compactCommand() *cobra.Command {
	return withClient(timeout, &cobra.Command{
		Use: "compact [REVISION]", Args: cobra.MaximumNArgs(1),
		Short: "Remove the history before a revision to free disk space",
		Long: `Remove the history before a revision to free disk space. Without REVISION, only the newest value of
each key is kept. After this, reads and watches of earlier revisions fail.`,
		Example: "  replkv compact\n  replkv compact 1200",
	}, func(ctx context.Context, db *cluster, args []string) error {
		if len(args) > 0 {
			rev, err := input.Integer(args[0])
			if err != nil {
				return badUsage("%q is not a revision: %v", args[0], err)
			}
			return db.Compact(ctx, kv.Revision(rev))
		}
		rev, err := db.Revision(ctx)
		if err != nil {
			return err
		}
		if err = db.Compact(ctx, rev); errors.Is(err, kv.ErrCompacted) {
			return nil // already compacted
		}
		return err
	})
}
