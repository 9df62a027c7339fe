package client

import (
	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// These functions convert between the types in package kv and those in the protocol.

// rangeToProto converts r and validates it, because the protocol has no equivalent of the zero
// Range.
func rangeToProto(r kv.Range) (*replkvv1.Range, error) {
	if err := r.Validate(); err != nil {
		return nil, err
	}
	out := validRange(r)
	return out, checkSize(len(out.From) + len(out.To))
}

func conditionToProto(conditional bool, rev kv.Revision) *replkvv1.Condition {
	if !conditional {
		return nil
	}
	return &replkvv1.Condition{IfRevision: int64(rev)}
}

// itemFromProto converts an item and takes ownership of its memory. An empty value becomes an empty
// slice, and the value is nil only if keysOnly is set.
func itemFromProto(it *replkvv1.Item, keysOnly bool) kv.Item {
	value := it.GetValue()
	if value == nil && !keysOnly {
		value = []byte{}
	}
	return kv.Item{
		Key:            string(it.GetKey()),
		Value:          value,
		CreateRevision: kv.Revision(it.GetCreateRevision()),
		ModRevision:    kv.Revision(it.GetModRevision()),
		Version:        it.GetVersion(),
		Lease:          kv.LeaseID(it.GetLease()),
	}
}

func deleteResult(res *replkvv1.WriteResult) kv.DeleteResult {
	out := kv.DeleteResult{Deleted: res.GetDeleted(), Revision: kv.Revision(res.GetRevision())}
	for _, it := range res.GetPrev() {
		out.Prev = append(out.Prev, itemFromProto(it, false))
	}
	return out
}
