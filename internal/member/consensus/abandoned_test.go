package consensus

import (
	"bytes"
	"testing"

	"github.com/replkv/replkv/internal/command"
)

func TestAbandonedBatchIsNotProposedAgain(t *testing.T) {
	q := newEntryQueue(&Node{})
	abandoned, wanted := &queuedBatch{size: 1}, &queuedBatch{size: 1}
	q.remove(abandoned) // while their entry is in flight
	q.again(1, []*queuedBatch{abandoned, wanted})
	if len(q.queue) != 1 || q.queue[0] != wanted || q.bytes != 1 {
		t.Errorf("%d batches with %d bytes are queued", len(q.queue), q.bytes)
	}
}

func TestAbandonedBatchLeavesItsCallersMemory(t *testing.T) {
	op := &command.Op{Kind: command.Set, Key: []byte("k"), Value: []byte("wanted")}
	b := &queuedBatch{draft: command.Draft{Ops: []*command.Op{op}}}
	want := b.draft.Encode()
	newEntryQueue(&Node{}).remove(b) // a worker has taken it, and may not have encoded it yet
	copy(op.Value, "reused")
	if got := b.draft.Encode(); !bytes.Equal(got, want) {
		t.Errorf("the batch is %q, want %q", got, want)
	}
}
