package records

import (
	"strconv"
	"time"

	"github.com/replkv/replkv/kv"
)

// ItemJSON is the JSON form of an item. Keys and values that are not text are base64-encoded.
type ItemJSON struct {
	Event       string      `json:"event,omitempty"` // put or delete; only for watch and copy --dry-run
	Key         string      `json:"key,omitempty"`
	KeyBase64   string      `json:"keyBase64,omitempty"`
	Value       *string     `json:"value,omitempty"`
	ValueBase64 string      `json:"valueBase64,omitempty"`
	Revision    kv.Revision `json:"revision"`
	Version     int64       `json:"version,omitempty"`
	Lease       kv.LeaseID  `json:"lease,omitempty"`
	Group       bool        `json:"group,omitempty"` // only for ls --delimiter
}

// Line is a line of export.
type Line struct {
	ItemJSON
	TTL int64 `json:"ttl,omitempty"` // seconds that are left
	// LeaseText repeats the lease, because many tools round large JSON numbers. Cluster is the one
	// that has granted it.
	LeaseText string `json:"leaseText,omitempty"`
	Cluster   string `json:"cluster,omitempty"`
	// LeaseKind is one of leaseKinds. WholeTTL is what a keep-alive gives, in milliseconds.
	LeaseKind string `json:"leaseKind,omitempty"`
	WholeTTL  int64  `json:"wholeTtlMs,omitempty"`
}

var leaseKinds = []string{kv.LeaseKindUnknown: "", kv.LeaseKindGrant: "grant", kv.LeaseKindTTL: "ttl"}

// SetLease adds the details of the key's lease. origin identifies the cluster that has granted it.
func (l *Line) SetLease(info kv.LeaseInfo, origin string) {
	l.TTL = int64(roundedTTL(info.Remaining) / time.Second)
	l.LeaseText = strconv.FormatInt(int64(l.Lease), 10)
	l.Cluster = origin
	l.LeaseKind = leaseKinds[info.Kind]
	l.WholeTTL = info.TTL.Milliseconds()
}

// roundedTTL rounds the rest of a lease up to what can be granted.
func roundedTTL(left time.Duration) time.Duration {
	return max(kv.MinLeaseTTL, (left + time.Second - 1).Truncate(time.Second))
}
