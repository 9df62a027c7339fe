package client

import (
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

func readOptions(opts []kv.ReadOption) kv.ReadOptions {
	var o kv.ReadOptions
	for _, opt := range opts {
		opt.ApplyGet(&o)
	}
	return o
}

// readToProto does not check the options, because the server rejects invalid ones.
func readToProto(o kv.ReadOptions) *replkvv1.ReadOptions {
	if o == (kv.ReadOptions{}) {
		return nil
	}
	if 0 < o.MaxStaleness && o.MaxStaleness < time.Millisecond && !o.Local {
		o.AtLeast = 0 // the protocol has no smaller unit, and only a linearizable read is recent enough
	}
	return &replkvv1.ReadOptions{
		Local:          o.Local,
		AtLeast:        int64(o.AtLeast),
		Revision:       int64(o.Revision),
		MaxStalenessMs: o.MaxStaleness.Milliseconds(), // rounded down, which is stricter; less than 1 ms means linearizable
	}
}
