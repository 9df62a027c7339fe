package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/replkv/replkv/cmd/replkv/internal/records"
	"github.com/replkv/replkv/internal/rpc/audit"
	"github.com/replkv/replkv/kv"
)

func (a *app) exportCommand() *cobra.Command {
	var revision int64
	var local *bool
	cmd := withData(&cobra.Command{Use: "export [PREFIX]", Args: cobra.MaximumNArgs(1),
		Short: "Print keys and values as JSON, for import",
		Long: `Print keys and values as of one revision, one JSON object per line, as ls --values -o json does.
Keys with a lease also have "ttl", the seconds that are left, "wholeTtlMs", "leaseKind" ("ttl" or "grant"),
"leaseText" and "cluster". The export must end before the cluster compacts that revision (serve --history).
A key with a lease is left out if it has expired or was deleted since. If a write has ended its lease
instead, the key is printed with its value at the revision, and with the lease that it has now, if any.` + prefixHelp,
		Example: "  replkv export > data.jsonl\n  replkv export jobs/ --revision 1200"},
		func(ctx context.Context, db readable, args []string) error {
			prefix, err := wholePrefix("the prefix", append(args, "")[0])
			if err != nil {
				return err
			}
			buffered := bufio.NewWriterSize(a.out, 256<<10)
			out, shown := &app{out: buffered}, a.progress("export", 0)
			defer shown.done()
			origin := db.origin(ctx)
			n, expired := 0, 0
			opts := []kv.ScanOption{kv.AtRevision(kv.Revision(revision))}
			if *local {
				opts = append(opts, kv.Local())
			}
			leases := db.leases(ctx, prefix, opts...)
			defer leases.Close()
			for item, err := range records.WithLeases(ctx, db.Scan(audit.AsExport(ctx), kv.Prefix(prefix), opts...), leases) {
				if *local && item.Lease != 0 && errors.Is(err, kv.ErrNoLeader) {
					err = fmt.Errorf("only a leader knows the remaining time of keys with a lease; without one, stop this member and use recover: %w", err)
				}
				if err != nil {
					return errors.Join(fmt.Errorf("the export is incomplete after %d keys: %w", n, err), buffered.Flush())
				}
				row := records.Line{ItemJSON: itemJSON(withValue(item.Item))}
				if item.Info.TTL > 0 {
					row.SetLease(item.Info, origin)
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
			} else if n == 0 {
				a.hintAtPattern(prefix)
			}
			return buffered.Flush()
		})
	local = localFlag(cmd)
	countVar(cmd.Flags(), &revision, "revision", 0, "export the keys that existed at this `revision`")
	return cmd
}

// origin identifies the cluster whose leases an export refers to. It is "" for a caller that may
// not read the status.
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

// leases returns the finder for the keys with a prefix.
func (c *cluster) leases(ctx context.Context, prefix string, opts ...kv.ScanOption) records.LeaseFinder {
	if c.rights() != nil { // a credential may not list all leases
		return records.LeasesByLookup(c.Client)
	}
	return records.LeasesOfPrefix(ctx, c.Client, prefix, opts...)
}
