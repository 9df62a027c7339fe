package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/internal/base/audit"
	"github.com/replkv/replkv/kv"
)

// exported is a line of export.
type exported struct {
	itemReport
	TTL int64 `json:"ttl,omitempty"` // seconds that are left
	// LeaseText repeats the lease, because many tools round large JSON numbers. Cluster is the one that has granted it.
	LeaseText string `json:"leaseText,omitempty"`
	Cluster   string `json:"cluster,omitempty"`
}

// wholeTTL rounds the rest of a lease up to what can be granted.
func wholeTTL(left time.Duration) time.Duration {
	return max(kv.MinLeaseTTL, (left + time.Second - 1).Truncate(time.Second))
}

func (a *app) exportCommand() *cobra.Command {
	var revision int64
	var local *bool
	cmd := withData(&cobra.Command{Use: "export [PREFIX]", Args: cobra.MaximumNArgs(1),
		Short: "Print keys and values as JSON, for import",
		Long: `Print keys and values as of one revision, one JSON object per line, as ls --values -o json does.
Keys with a lease also have "ttl", the seconds that are left, "leaseText" and "cluster". The export must
end before the cluster compacts that revision (serve --history).`,
		Example: "  replkv export > data.jsonl\n  replkv export jobs/ --revision 1200"},
		func(ctx context.Context, db readable, args []string) error {
			buffered := bufio.NewWriterSize(a.out, 256<<10)
			out, shown := &app{out: buffered}, a.progress("export", 0)
			defer shown.done()
			var left map[kv.LeaseID]time.Duration
			members, _ := db.(*cluster)
			eachLease := members != nil && members.rights() != nil // a credential may not list all leases
			if eachLease {
				left = map[kv.LeaseID]time.Duration{}
			}
			origin := db.origin(ctx)
			n, expired := 0, 0
			opts := []kv.ScanOption{kv.AtRevision(kv.Revision(revision))}
			if *local {
				opts = append(opts, kv.Local())
			}
			for item, err := range db.Scan(audit.AsExport(ctx), kv.Prefix(append(args, "")[0]), opts...) {
				if err == nil && item.Lease != 0 && left == nil {
					left, err = remainingTimes(ctx, db)
				}
				if _, known := left[item.Lease]; err == nil && eachLease && item.Lease != 0 && !known {
					err = addRemainingTime(ctx, members, item.Lease, left)
				}
				if *local && item.Lease != 0 && errors.Is(err, kv.ErrNoLeader) {
					err = fmt.Errorf("only a leader knows the remaining time of keys with a lease; without one, stop this member and use recover: %w", err)
				}
				if err != nil {
					return errors.Join(fmt.Errorf("the export is incomplete after %d keys: %w", n, err), buffered.Flush())
				}
				row := exported{itemReport: itemJSON(withValue(item))}
				if ttl, alive := left[item.Lease]; alive {
					row.TTL, row.LeaseText, row.Cluster = int64(wholeTTL(ttl)/time.Second), strconv.FormatInt(int64(item.Lease), 10), origin
				} else if item.Lease != 0 {
					expired++
					continue
				}
				if err := out.printJSON(row); err != nil {
					return err
				}
				if n++; n%1000 == 0 && !terminal(a.out) {
					shown.show(func() string { return fmt.Sprintf("%d keys", n) })
				}
			}
			if expired > 0 {
				fmt.Fprintf(a.err, "%d keys left out because their lease has ended\n", expired)
			}
			return buffered.Flush()
		})
	local = localFlag(cmd)
	countVar(cmd.Flags(), &revision, "revision", 0, "export the keys that existed at this `revision`")
	return cmd
}

// origin identifies the cluster whose leases an export refers to. It is "" for a caller that may not read the status.
func (c *cluster) origin(ctx context.Context) string {
	if r := c.rights(); r != nil && !r.Status { // the member would log a refusal
		return ""
	}
	s, _ := c.Status(ctx)
	if lineage := s.GetLineage(); lineage != nil {
		return hex.EncodeToString(lineage)
	}
	return hex.EncodeToString(s.GetCluster())
}

type leaseLister interface {
	Leases(context.Context) ([]kv.LeaseInfo, error)
}

func remainingTimes(ctx context.Context, db leaseLister) (map[kv.LeaseID]time.Duration, error) {
	leases, err := db.Leases(ctx)
	left := make(map[kv.LeaseID]time.Duration, len(leases))
	for _, l := range leases {
		left[l.ID] = l.Remaining
	}
	return left, err
}

// addRemainingTime adds a lease to left, unless it has ended.
func addRemainingTime(ctx context.Context, db kv.Lessor, id kv.LeaseID, left map[kv.LeaseID]time.Duration) error {
	info, err := db.TimeToLive(ctx, id)
	if err == nil {
		left[id] = info.Remaining
	} else if errors.Is(err, kv.ErrLeaseNotFound) {
		return nil
	}
	return err
}
