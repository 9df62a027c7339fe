package records

import (
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/quote"
	"github.com/replkv/replkv/kv"
)

// Record is a key that copy or import writes.
type Record struct {
	Key   string
	Value []byte

	revision kv.Revision // in the source; 0 if that is not known
	lease    kv.LeaseID
	origin   string        // the cluster that has granted the lease; "" if that is not known
	ttl      time.Duration // what is left of it; 0 if that is not known
	wholeTTL time.Duration // what a keep-alive gives
	kind     kv.LeaseKind
	entry    int64 // its number in the input of import; 0 for copy
}

// String names the record in an error, by its number or otherwise by its key.
func (r Record) String() string {
	if r.entry > 0 {
		return fmt.Sprintf("entry %d", r.entry)
	}
	return "key " + quote.Line(fmt.Sprintf("%.100s", r.Key))
}
