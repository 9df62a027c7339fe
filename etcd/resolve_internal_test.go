package etcd

import (
	"slices"
	"testing"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
)

// What refute returns must hold for the item that it was given, and for no item that passes the
// comparison.
func TestRefute(t *testing.T) {
	var items []replkv.Item
	for n := range int64(4) {
		items = append(items, replkv.Item{Key: "k", Version: n + 1, Lease: replkv.LeaseID(n), Value: []byte{byte(n)}})
	}
	for _, target := range []kv.Target{replkv.TargetVersion, replkv.TargetLease, replkv.TargetValue} {
		for _, is := range relations {
			for n := range int64(5) {
				c := replkv.Compare{Range: replkv.Prefix("k"), Target: target, Is: is, Number: n, Value: []byte{byte(n)}}
				for _, failed := range items {
					if c.Holds(&failed) {
						continue
					}
					proof := refute(c, &failed)
					proves := func(it replkv.Item) bool {
						return !slices.ContainsFunc(proof, func(p replkv.Compare) bool { return !p.Holds(&it) })
					}
					if !proves(failed) || proves(replkv.Item{}) || slices.ContainsFunc(items, func(it replkv.Item) bool { return c.Holds(&it) && proves(it) }) {
						t.Errorf("%+v fails for %+v, which %+v does not prove", c, failed, proof)
					}
				}
			}
		}
	}
}
