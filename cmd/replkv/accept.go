package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

func (a *app) acceptCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "accept", Args: cobra.NoArgs, Short: "End a dispute by accepting the data of the running members",
		Long: `End a dispute by declaring that the data of the running members is correct. A dispute means that members
have different data, and that no majority can decide which is right, for example because a member that
differed is lost or stopped. That member may have had the only correct data, so check the data first.
This cannot be undone.

The leader first compares the data of the running members, which takes as long as in a scrub.
--timeout applies only to finding the leader.
Exit code: 0 no dispute is open any more; 1 the running members differ, or could not be compared.`,
		Example: "  replkv accept",
	}
	c := connects(cmd, timeout)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s, err := c.survey(cmd.Context())
		if err != nil {
			return err
		}
		members, leader := s.Table().GetMembers(), s.Table().GetLeaderId()
		i := slices.IndexFunc(members, func(m *replkvv1.Member) bool { return m.GetId() == leader })
		if i < 0 {
			return s.errNoLeader("start a majority of the voters first")
		}
		conn, err := c.dial(members[i].GetAddress(), leader)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = replkvv1.NewClusterClient(conn).AcceptData(cmd.Context(), &replkvv1.AcceptDataRequest{})
		switch text := status.Convert(err).Message(); {
		case status.Code(err) == codes.PermissionDenied, status.Code(err) == codes.Unauthenticated:
			return badUsage("%s: %s", members[i].GetAddress(), text)
		case err != nil:
			return fmt.Errorf("member %s: %s", cell(leader), escaped(text))
		}
		return a.printResult(map[string]bool{"accepted": true}, "no dispute is open")
	}
	return cmd
}
