package consensus

import "testing"

func TestAbandonedBatchIsNotProposedAgain(t *testing.T) {
	q := newEntryQueue(&Node{})
	abandoned, wanted := &queuedBatch{raw: []byte("a")}, &queuedBatch{raw: []byte("b")}
	q.remove(abandoned) // while their entry is in flight
	q.again(1, []*queuedBatch{abandoned, wanted})
	if len(q.queue) != 1 || q.queue[0] != wanted || q.bytes != 1 {
		t.Errorf("%d batches with %d bytes are queued", len(q.queue), q.bytes)
	}
}
