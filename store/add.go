package store

import (
	"strconv"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/row"
)

// maxIntegerBytes is the length of the lowest int64 in decimal.
const maxIntegerBytes = 20

// add applies an Add, which is a Set of the sum that keeps the key's lease.
func (a *applier) add(op *command.Op) (command.OpResult, error) {
	if !validPut(op) {
		return command.OpResult{Status: command.Invalid}, nil
	}
	before, err := a.newest(op.Key)
	if err != nil {
		return command.OpResult{}, err
	}
	t := txnRun{a: a, rev: uint64(a.st.Revision) + 1}
	sum, c, err := t.stageSum(op.Key, &before, op.Delta, op.Lease, op.TTL)
	if err != nil {
		if status := refusal(err); status != command.OK {
			return command.OpResult{Status: status}, nil
		}
		return command.OpResult{}, err
	}
	a.st.Revision++
	return command.Added(sum), a.write(c)
}

// addStep runs a kv.OpAdd.
func (t *txnRun) addStep(op *kv.Op, res *kv.OpResult) error {
	from, _, _ := op.Range.Bounds()
	key := []byte(from)
	before, err := t.a.newest(key)
	if err == nil && op.ReturnPrev && before.Live() {
		err = t.add(res, key, &before, false)
	}
	if err == nil {
		res.Sum, _, err = t.stageSum(key, &before, op.Delta, uint64(op.Lease), command.Millis(op.TTL))
	}
	return err
}

// stageSum adds delta to the value of before, which is the newest version of key, and stages a put
// of the sum. lease and ttl apply only to a new key.
func (t *txnRun) stageSum(key []byte, before *row.Version, delta int64, lease, ttl uint64) (int64, *row.Change, error) {
	sum := delta
	if before.Live() {
		value, err := t.a.value(key, before)
		if err != nil {
			return 0, nil, err
		}
		n, ok := parseInteger(value)
		if !ok {
			return 0, nil, kv.ErrNotInteger
		}
		sum += n
		if (sum < n) != (delta < 0) {
			return 0, nil, kv.ErrOverflow
		}
	}
	lease, ttl, err := t.leaseAfter(key, before, lease, ttl, true)
	if err != nil {
		return 0, nil, err
	}
	c := t.a.put(t.rev, key, t.sub, before, lease, ttl, strconv.AppendInt(make([]byte, 0, maxIntegerBytes), sum, 10))
	t.sub++
	return sum, c, nil
}

// parseInteger accepts exactly what strconv.FormatInt writes. This rule is part of the format.
func parseInteger(value []byte) (int64, bool) {
	if len(value) > maxIntegerBytes {
		return 0, false
	}
	var buf [maxIntegerBytes]byte
	n, err := strconv.ParseInt(string(value), 10, 64)
	return n, err == nil && string(strconv.AppendInt(buf[:0], n, 10)) == string(value)
}
