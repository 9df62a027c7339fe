package service

import (
	"math"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/kv"
)

// The functions in this file validate the fields in requests and convert them to the types in
// package kv.

func key(k []byte) (string, error) {
	if len(k) == 0 {
		return "", invalid("the key is empty")
	}
	return string(k), nil
}

// keyRange converts a range. A missing range is an error, because it must not be taken to mean all
// keys.
func keyRange(r *replkvv1.Range) (kv.Range, error) {
	switch {
	case r == nil:
		return kv.Range{}, invalid("the range is missing")
	case r.GetOpen() && len(r.GetTo()) > 0:
		return kv.Range{}, invalid("the range is open but has an end")
	case r.GetOpen():
		return kv.From(string(r.GetFrom())), nil
	}
	out := kv.Between(string(r.GetFrom()), string(r.GetTo()))
	return out, out.Validate()
}

func readOptions(o *replkvv1.ReadOptions) ([]kv.ReadOption, error) {
	var out []kv.ReadOption
	switch {
	case o.GetAtLeast() < 0 || o.GetRevision() < 0 || o.GetMaxStalenessMs() < 0:
		return nil, invalid("revisions and max_staleness_ms must not be negative")
	case o.GetMaxStalenessMs() > 0 && o.GetLocal():
		return nil, invalid("max_staleness_ms cannot be combined with local")
	case o.GetLocal():
		out = append(out, kv.Local())
	case o.GetMaxStalenessMs() > 0:
		out = append(out, kv.MaxStaleness(time.Duration(min(o.GetMaxStalenessMs(), math.MaxInt64/int64(time.Millisecond)))*time.Millisecond))
	}
	if o.GetAtLeast() > 0 {
		out = append(out, kv.AtLeast(kv.Revision(o.GetAtLeast())))
	}
	if o.GetRevision() > 0 {
		out = append(out, kv.AtRevision(kv.Revision(o.GetRevision())))
	}
	return out, nil
}

func getOptions(o *replkvv1.ReadOptions) ([]kv.GetOption, error) {
	read, err := readOptions(o)
	out := make([]kv.GetOption, len(read))
	for i := range read {
		out[i] = read[i]
	}
	return out, err
}

func scanOptions(req *replkvv1.ScanRequest) ([]kv.ScanOption, error) {
	read, err := readOptions(req.GetRead())
	if err != nil {
		return nil, err
	}
	if req.GetLimit() < 0 {
		return nil, invalid("limit %d is negative", req.GetLimit())
	}
	out := []kv.ScanOption{kv.Limit(int(min(req.GetLimit(), math.MaxInt)))}
	for _, o := range read {
		out = append(out, o)
	}
	if req.GetReverse() {
		out = append(out, kv.Reverse())
	}
	if req.GetKeysOnly() {
		out = append(out, kv.KeysOnly())
	}
	return out, nil
}

// condition converts a write's condition. It returns nil if there is none.
func condition(c *replkvv1.Condition) (kv.WriteCondition, error) {
	switch {
	case c == nil:
		return nil, nil
	case c.GetIfRevision() < 0:
		return nil, invalid("if_revision %d is negative", c.GetIfRevision())
	}
	return kv.IfRevision(kv.Revision(c.GetIfRevision())), nil
}

func compactRevision(rev int64) error {
	if rev < 1 {
		return invalid("revision %d is not positive", rev)
	}
	return nil
}

// ifIndex returns the condition of a membership change, if it has one.
func ifIndex(index *uint64) []kv.MemberOption {
	if index == nil {
		return nil
	}
	return []kv.MemberOption{kv.IfMembership(*index)}
}
