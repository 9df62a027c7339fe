package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
)

func (a *app) upgradeCommand() *cobra.Command {
	return withClient(timeout, &cobra.Command{
		Use: "upgrade", Args: cobra.NoArgs,
		Short: "Raise the cluster's format once all members run the new release",
		Long: `Raise the cluster's format to the newest one that its members know. Only a format that the previous
release does not know needs this, because the leader raises older ones by itself. It cannot be undone: the
previous release then refuses the data and new backups, and cannot join.

First restart the members with the new release, one at a time, and take a backup. Every member must
be running, including the non-voters.`,
		Example: "  replkv backup before-upgrade.backup && replkv upgrade",
	}, func(ctx context.Context, db *cluster, _ []string) error {
		res, err := db.Status(ctx)
		if err != nil {
			return err
		}
		if err := db.Upgrade(ctx); err != nil {
			return err
		}
		return a.printResult(map[string]uint32{"format": res.GetNewestFormat()}, fmt.Sprintf("the cluster has format %d", res.GetNewestFormat()))
	})
}
