package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/internal/base/audit"
	"github.com/replkv/replkv/internal/base/leasemove"
	"github.com/replkv/replkv/kv"
)

// exported is a line of export.
type exported struct {
	itemReport
	TTL int64 `json:"ttl,omitempty"` // seconds that are left
	// LeaseText repeats the lease, because many tools round large JSON numbers. Cluster is the one that has granted it.
	LeaseText string `json:"leaseText,omitempty"`
	Cluster   string `json:"cluster,omitempty"`
	// LeaseKind is one of leaseKinds. WholeTTL is what a keep-alive gives, in milliseconds.
	LeaseKind string `json:"leaseKind,omitempty"`
	WholeTTL  int64  `json:"wholeTtlMs,omitempty"`
}

var leaseKinds = []string{leasemove.Unknown: "", leasemove.Granted: "grant", leasemove.Own: "ttl"}

// roundedTTL rounds the rest of a lease up to what can be granted.
func roundedTTL(left time.Duration) time.Duration {
	return max(kv.MinLeaseTTL, (left + time.Second - 1).Truncate(time.Second))
}

func (a *app) exportCommand() *cobra.Command {
	var revision int64
	var local *bool
	cmd := withData(&cobra.Command{Use: "export [PREFIX]", Args: cobra.MaximumNArgs(1),
		Short: "Print keys and values as JSON, for import",
		Long: `Print keys and values as of one revision, one JSON object per line, as ls --values -o json does.
Keys with a lease also have "ttl", the seconds that are left, "wholeTtlMs", "leaseKind" ("ttl" or "grant"),
"leaseText" and "cluster". The export must end before the cluster compacts that revision (serve --history).`,
		Example: "  replkv export > data.jsonl\n  replkv export jobs/ --revision 1200"},
		func(ctx context.Context, db readable, args []string) error {
			buffered := bufio.NewWriterSize(a.out, 256<<10)
			out, shown := &app{out: buffered}, a.progress("export", 0)
			defer shown.done()
			prefix := append(args, "")[0]
			origin := db.origin(ctx)
			n, expired := 0, 0
			opts := []kv.ScanOption{kv.AtRevision(kv.Revision(revision))}
			if *local {
				opts = append(opts, kv.Local())
			}
			leases := db.leases(ctx, prefix, opts...)
			defer leases.close()
			for item, err := range withLeases(ctx, db.Scan(audit.AsExport(ctx), kv.Prefix(prefix), opts...), leases) {
				if *local && item.Lease != 0 && errors.Is(err, kv.ErrNoLeader) {
					err = fmt.Errorf("only a leader knows the remaining time of keys with a lease; without one, stop this member and use recover: %w", err)
				}
				if err != nil {
					return errors.Join(fmt.Errorf("the export is incomplete after %d keys: %w", n, err), buffered.Flush())
				}
				row := exported{itemReport: itemJSON(withValue(item.Item))}
				if item.info.TTL > 0 {
					row.TTL = int64(roundedTTL(item.info.Remaining) / time.Second)
					row.LeaseText = strconv.FormatInt(int64(item.Lease), 10)
					row.Cluster = origin
					row.LeaseKind = leaseKinds[item.info.Kind]
					row.WholeTTL = item.info.TTL.Milliseconds()
				} else if item.Lease != 0 {
					expired++
					continue
				}
				if err := out.printJSON(row); err != nil {
					return err
				}
				n++
				if n%1000 == 0 && !terminal(a.out) {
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

// listedPerLookup is about how many leases can be listed in the time that it takes to look up one.
const listedPerLookup = 16

// leases returns the finder for the keys with a prefix. To list all leases is the fastest way, and leaves them the least
// time to end during the export. But a prefix may have only a few of them.
func (c *cluster) leases(ctx context.Context, prefix string, opts ...kv.ScanOption) leaseFinder {
	r := &remoteLeases{db: c.Client}
	if c.rights() != nil { // a credential may not list all leases
		r.singles = math.MaxInt64
	} else if prefix != "" {
		s, _ := c.Status(ctx) // without it, all leases are listed
		r.singles = s.GetLeases() / listedPerLookup
		r.ahead = c.Scan(ctx, kv.Prefix(prefix), append([]kv.ScanOption{kv.KeysOnly()}, opts...)...)
	}
	return r
}
