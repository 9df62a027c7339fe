//go:build go1.27 && goexperiment.jsonv2

package queue_test

import (
	"context"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

type streamedPayout struct{ cents int64 }

func (p *streamedPayout) MarshalJSONTo(e *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(e, map[string]int64{"cents": p.cents})
}

func (p *streamedPayout) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	var fields map[string]int64
	err := jsonv2.UnmarshalDecode(d, &fields)
	p.cents = fields["cents"]
	return err
}

func TestV2MethodsInJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		payouts := queue.Queue[streamedPayout]{Store: replkvtest.Open(t), Prefix: "payouts/"}
		want := streamedPayout{1250}
		if _, err := payouts.Enqueue(ctx, want); err != nil {
			t.Fatal(err)
		}
		var got streamedPayout
		err := payouts.Work(ctx, 1, func(_ context.Context, job *queue.Job[streamedPayout]) error {
			got = job.Value
			stop()
			return nil
		})
		if got != want {
			t.Errorf("the job has run with %+v, want %+v; Work returned %v", got, want, err)
		}
	})
}
