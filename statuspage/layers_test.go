package statuspage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

func TestQueuesAndIndexes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, ctx := replkvtest.Open(t), t.Context()
		tenant := replkv.SubStore(db, "<b>/")
		plain := replkv.IndexedTable[string]{Store: tenant, Prefix: "users/"}
		indexed := plain
		indexed.Indexes = []replkv.Index[string]{{Name: "<i>", Values: strings.Fields}}
		_, err1 := indexed.Set(ctx, "ann", "a b")
		_, err2 := plain.Set(ctx, "bob", "c")
		_, err3 := queue.Queue[int]{Store: tenant, Prefix: "mails/"}.Enqueue(ctx, 1)
		if err := errors.Join(err1, err2, err3); err != nil {
			t.Fatal(err)
		}
		page := New(db, Options{Keys: true})
		wants(t, get(t, page, "/layers"), "&lt;b&gt;/mails/</a></th>", `state=ready">1<`, "&lt;b&gt;/users/</th>", ">&lt;i&gt;</td>", ">lagging</td>", `"marks">1<`)
		wants(t, get(t, page, "/layers?prefix=other"), "no such queues")
	})
}

func TestUnfinishedSearch(t *testing.T) {
	uncounted := inventory.Result{Queues: []inventory.Queue{{Prefix: "<b>/"}}, Indexes: []inventory.Index{{Table: "users/"}}}
	complete := uncounted
	complete.Complete = true
	many := inventory.Result{Complete: true}
	for i := range rowsAfterTimeout {
		many.Queues = append(many.Queues, inventory.Queue{Prefix: fmt.Sprint("tenants/", i)})
	}
	many.Queues = append(many.Queues, inventory.Queue{Prefix: "work/"})
	for name, c := range map[string]struct {
		found      inventory.Result
		err        error
		timedOut   bool
		incomplete bool
		text       string
	}{
		"a timeout":            {uncounted, context.DeadlineExceeded, true, true, "&lt;b&gt;/</a></th>\n<td class=\"number wide\" colspan=\"4\">not counted"},
		"a timeout of a count": {complete, context.DeadlineExceeded, true, false, "Counting has not finished"},
		"a success in time":    {complete, nil, true, false, "users/"},
		"an error":             {uncounted, replkv.ErrClosed, false, true, "cannot be read"},
		"too many rows":        {many, context.DeadlineExceeded, true, true, ">work/<"},
	} {
		p, w := &layersPage{}, httptest.NewRecorder()
		p.showFound(c.found, c.err, c.timedOut)
		render(w, "layers", p)
		wants(t, w.Body.String(), c.text)
		if got := strings.Contains(w.Body.String(), "may be incomplete"); got != c.incomplete {
			t.Errorf("after %s, the page says that the list may be incomplete: %v, want %v", name, got, c.incomplete)
		}
	}
}

func TestSearchWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := replkvtest.NewCluster(t, 3)
		if _, err := (queue.Queue[int]{Store: cluster.DB(0), Prefix: "mails/"}).Enqueue(t.Context(), 42); err != nil {
			t.Fatal(err)
		}
		page := New(cluster.DB(0), Options{Keys: true})
		wants(t, get(t, page, "/layers"), "mails/") // after this, the member has the job
		cluster.Partition()
		waitForEvent(t, page, "has no quorum")
		began := time.Now()
		wants(t, get(t, page, "/layers"), "has no quorum", `state=ready">1<`)
		wants(t, get(t, page, "/jobs?queue=mails/&state=ready"), "has no quorum", "42</pre>")
		if took := time.Since(began); took > 0 {
			t.Errorf("the pages took %v", took)
		}
	})
}

func TestSlowSearchesDoNotHoldUpTheKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		set(t, db, "fast", "shown")
		if _, err := (queue.Queue[int]{Store: db, Prefix: "slow/"}).Enqueue(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		release := make(chan struct{})
		defer close(release)
		page := New(db, Options{
			Keys: true,
			Hide: func(key string) bool {
				if strings.HasPrefix(key, "slow/") {
					<-release
				}
				return false
			},
		})
		var searches sync.WaitGroup
		for range keysAtOnce + 1 {
			searches.Go(func() {
				w := httptest.NewRecorder()
				page.ServeHTTP(w, httptest.NewRequest("GET", "/layers", nil))
				if body := w.Body.String(); w.Code != http.StatusServiceUnavailable || !strings.Contains(body, "Try again") || !strings.Contains(body, "Overview") {
					t.Errorf("a search that hangs gets status %d, and no page with tabs: %s", w.Code, body)
				}
			})
		}
		synctest.Wait()
		wants(t, get(t, page, "/keys?prefix=fast"), "shown")
		wants(t, get(t, page, "/jobs?queue=other/"), "There are no running jobs")
		searches.Wait()
	})
}
