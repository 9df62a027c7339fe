package service

import (
	"context"
	"testing"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/member/session"
)

// slotTaker is a backend whose transactions take a slot, like those of a member.
type slotTaker struct {
	Backend
	slots wait.Slots
	taken chan error
}

func (b slotTaker) Write(ctx context.Context, _ *session.RemoteBatch) ([]session.RemoteResult, error) {
	if slot := hint.SlotOf(ctx); slot != nil {
		b.taken <- slot.Take(ctx, b.slots)
	}
	return make([]session.RemoteResult, 1), nil
}

func TestTxnThatOnlyReadsHoldsASlot(t *testing.T) {
	b := slotTaker{
		slots: make(wait.Slots, 1),
		taken: make(chan error, 1),
	}
	get := &replkvv1.GetOperation{Range: &replkvv1.Range{From: []byte("a"), To: []byte("a\x00")}}
	req := &replkvv1.TxnRequest{Then: []*replkvv1.Operation{{Operation: &replkvv1.Operation_Get{Get: get}}}}
	if _, err := replkvv1.NewKVClient(serveBackend(t, b)).Txn(t.Context(), req); err != nil {
		t.Fatal(err)
	}
	if len(b.taken) == 0 || <-b.taken != nil {
		t.Error("the transaction could not take a slot")
	}
	if len(b.slots) > 0 {
		t.Error("the transaction has kept its slot")
	}
}
