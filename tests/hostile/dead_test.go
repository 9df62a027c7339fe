//go:build full && linux

package hostile

import (
	"testing"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// Deleted keys remain in the history for minutes. Every further deletion of their range iterates
// over them again without deleting anything.
func TestDeadKeys(t *testing.T) {
	c := start(t)
	c.fillSmall(100_000)
	kv := replkvv1.NewKVClient(c.dial(0))
	all := &replkvv1.DeleteRangeRequest{Range: &replkvv1.Range{From: []byte("small/"), To: []byte("small0")}}
	w := c.session(0)
	for i := range 10 {
		from, to := []byte("small/00"), []byte("small/00")
		from, to = append(from, byte('0'+i)), append(to, byte('0'+i+1))
		res, err := w.write(&replkvv1.WriteOperation{Operation: &replkvv1.WriteOperation_DeleteRange{
			DeleteRange: &replkvv1.DeleteRangeRequest{Range: &replkvv1.Range{From: from, To: to}}}})
		if err != nil || res.GetResults()[0].GetDeleted() != 10_000 {
			t.Fatal(res, err)
		}
	}
	c.survives(bounds{memory: 300, files: 20, usual: time.Second}, func() {
		together(40, func(int) { kv.DeleteRange(t.Context(), all) })
	})
}
