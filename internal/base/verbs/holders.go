package verbs

import "github.com/replkv/replkv/kv"

// This file lets the runs of an Update share holders. A holder is a temporary key that keeps a new
// lease until the commit attaches other keys to it; see kv/indexttl.go. With new holders in each run,
// an Update that scans them would conflict with itself for ever.

// holder is a temporary key that an Update has created.
type holder struct {
	kind    string
	item    kv.Item
	release func()
	run     kv.Snapshot // of the latest run that has borrowed it
}

// LendHolder returns a holder of this kind that the run has not borrowed yet. If earlier runs have left
// none, it calls create with the Update's store. The run must delete the holder's key. create also
// returns a function that releases the holder, even after an error. Update calls that function unless it
// knows that such a run has committed.
func (o owned) LendHolder(kind string, create func(kv.KV) (kv.Item, func(), error)) (kv.Item, error) {
	for _, h := range *o.holders {
		if h.kind == kind && h.run != o.Snapshot {
			h.run = o.Snapshot
			return h.item, nil
		}
	}
	item, release, err := create(o.owner)
	if err != nil {
		release()
		return item, err
	}
	*o.holders = append(*o.holders, &holder{kind, item, release, o.Snapshot})
	return item, nil
}
