package records

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/kv"
)

// drift counts the keys that do not get the time of their record, because their lease has its own.
type drift struct {
	earlier someKeys
	later   someKeys
	unknown someKeys // the caller may not look up their lease
}

// A key has the time of its record if the two differ by at most a tenth, or by at most minDrift.
// That allows for rounding, and for the age of a recent export.
const minDrift = 5 * time.Second

func (d *drift) count(r Record, t target) {
	switch {
	case t.until == 0:
		d.unknown.add(r.Key)
	case t.left < r.ttl:
		d.earlier.add(r.Key)
	default:
		d.later.add(r.Key)
	}
}

// drifting returns the records that will be written, but are not known to get their time.
func (l *Loader) drifting(ctx context.Context, records []Record, leases map[kv.LeaseID]*pageLease) []Record {
	var found []Record
	for _, r := range records {
		p := leases[r.lease]
		if p == nil || p.ended || r.ttl == 0 || l.DryRun != nil {
			continue
		}
		if p.until == 0 || (p.left-r.ttl).Abs() > max(r.ttl/10, minDrift) {
			found = append(found, r)
		}
	}
	return l.toWrite(ctx, found)
}

// toWrite removes the records that IfAbsent leaves alone.
func (l *Loader) toWrite(ctx context.Context, records []Record) []Record {
	if !l.IfAbsent {
		return records
	}
	var exists sync.Map // the bulk writer does not report which keys it leaves alone
	concurrently(records, func(r Record) error {
		_, err := l.DB.Get(ctx, r.Key)
		if errors.Is(err, kv.ErrNotFound) {
			return nil
		}
		if err == nil {
			exists.Store(r.Key, true)
		}
		return err // the keys that have not been read count as absent
	})
	return slices.DeleteFunc(records, func(r Record) bool {
		_, leftAlone := exists.Load(r.Key)
		return leftAlone
	})
}

func (d *drift) warn(notes io.Writer) {
	var parts []string
	if d.earlier.n > 0 {
		parts = append(parts, fmt.Sprintf("much earlier for %v", d.earlier))
	}
	if d.later.n > 0 {
		parts = append(parts, fmt.Sprintf("much later for %v", d.later))
	}
	if d.unknown.n > 0 {
		parts = append(parts, fmt.Sprintf("at an unknown time for %v, because the server refuses TimeToLive", d.unknown))
	}
	if len(parts) > 0 {
		fmt.Fprintf(notes, "replkv: a lease that exists keeps its own time, and not that of the input. It ends %s. See \"replkv import --help\"\n", strings.Join(parts, "; "))
	}
}
