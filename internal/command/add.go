package command

import "encoding/binary"

// zigzag maps numbers near 0, of either sign, to short uvarints.
func zigzag(n int64) uint64 { return uint64(n<<1) ^ uint64(n>>63) }

func unzigzag(u uint64) int64 { return int64(u>>1) ^ -int64(u&1) }

// Added returns the result of a successful Add. The sum takes the place of Deleted, and is not a
// response, so that a retry gets it even if the responses of its batch were too large to keep.
func Added(sum int64) OpResult { return OpResult{Status: OK, Deleted: zigzag(sum)} }

// Sum returns the sum in the result of an Add. It is 0 if the Add failed.
func (r *OpResult) Sum() int64 { return unzigzag(r.Deleted) }

func (op *Op) appendAdd(dst []byte) []byte {
	dst = appendBytes(dst, op.Key)
	dst = binary.AppendUvarint(dst, zigzag(op.Delta))
	dst = binary.AppendUvarint(dst, op.Lease)
	return binary.AppendUvarint(dst, op.TTL)
}

func (op *Op) addLen() int {
	return uvarintLen(uint64(len(op.Key))) + len(op.Key) + uvarintLen(zigzag(op.Delta)) + uvarintLen(op.Lease) + uvarintLen(op.TTL)
}

func (op *Op) decodeAdd(d *decoder) {
	op.Key = d.bytes()
	op.Delta = unzigzag(d.uvarint())
	op.Lease = d.uvarint()
	op.TTL = d.uvarint()
}
