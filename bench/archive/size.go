package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/archiver"
)

// jsonRecords returns a source of orders of about 256 bytes, with random identifiers, times and
// amounts. They are created in advance, and are so many that one hardly ever repeats within the
// window of the compression.
func jsonRecords() func(*rand.Rand) []byte {
	rng, records := rand.New(rand.NewPCG(1, 2)), make([][]byte, 200_000)
	states := []string{"created", "paid", "shipped", "returned"}
	for i := range records {
		records[i] = fmt.Appendf(nil, `{"id":"%016x%016x","customer":%d,"email":"user%d@example.com","state":%q,"createdAt":%q,`+
			`"items":[{"sku":"SKU-%05d","quantity":%d,"priceCents":%d}],"currency":"EUR","gift":%t,"attempts":%d}`,
			rng.Uint64(), rng.Uint64(), rng.IntN(1e6), rng.IntN(1e6), states[rng.IntN(len(states))], time.Unix(18e8+rng.Int64N(1e7), 0).UTC().Format(time.RFC3339),
			rng.IntN(1e4), 1+rng.IntN(5), rng.IntN(1e5), rng.IntN(10) == 0, rng.IntN(3))
	}
	return func(rng *rand.Rand) []byte { return records[rng.IntN(len(records))] }
}

// storedShare returns the size of the bases and chunks, divided by their size without compression.
func storedShare(ctx context.Context, b archive.Bucket) (float64, error) {
	var stored, plain int64
	for o, err := range b.List(ctx, "", "") {
		if err != nil {
			return 0, err
		}
		if ext := path.Ext(o.Name); ext != ".base" && ext != ".chunk" {
			continue
		}
		r, err := b.Get(ctx, o.Name)
		if err != nil {
			return 0, err
		}
		var n int64
		content, err := archiver.Decompress(r)
		if err == nil {
			n, err = io.Copy(io.Discard, content)
		}
		if err = errors.Join(err, r.Close()); err != nil {
			return 0, err
		}
		stored, plain = stored+o.Size, plain+n
	}
	return float64(stored) / float64(plain), nil
}
