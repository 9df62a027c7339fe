//go:build full

package upgrade

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/replkv/replkv/internal/testkit/process"
)

// call is a line of the output of testdata/load.
type call struct {
	Op, Key, Value, Error  string
	Revision, Began, Ended int64
}

// load is a running client.
type load struct {
	stop func()

	mu    sync.Mutex // protects the field below
	calls []call
}

func startLoad(t *testing.T, r release, endpoints []string) *load {
	cmd := exec.Command(r.load, endpoints...)
	cmd.Stderr = os.Stderr
	p, err := process.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	l, read := &load{}, make(chan error)
	go func() { read <- l.read(p.Out) }()
	l.stop = sync.OnceFunc(func() {
		if err := errors.Join(p.In.Close(), <-read, p.Wait()); err != nil {
			t.Errorf("load: %v", err)
		}
	})
	t.Cleanup(l.stop)
	return l
}

func (l *load) read(r io.Reader) error {
	for lines := json.NewDecoder(r); lines.More(); {
		var c call
		if err := lines.Decode(&c); err != nil {
			return err
		}
		l.mu.Lock()
		l.calls = append(l.calls, c)
		l.mu.Unlock()
	}
	return nil
}

func (l *load) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.calls)
}

// firstRevision is that of the first write to a new store.
const firstRevision = 2

// checkHistory returns an error unless all calls succeeded and are linearizable. The calls must
// include all writes to the store from the revision first on. Each write has its own revision, so
// the revisions give the order.
func checkHistory(calls []call, first int64) error {
	writes := map[int64]call{}
	for _, c := range calls {
		if c.Error != "" {
			return fmt.Errorf("a call failed: %+v", c)
		}
		if other, twice := writes[c.Revision]; twice && c.Op != "get" {
			return fmt.Errorf("two writes have the same revision: %+v and %+v", other, c)
		}
		if c.Op != "get" {
			writes[c.Revision] = c
		}
	}
	for rev := range int64(len(writes)) {
		if _, ok := writes[first+rev]; !ok {
			return fmt.Errorf("no write returned revision %d", first+rev)
		}
	}
	began := slices.SortedFunc(slices.Values(calls), func(a, b call) int { return cmp.Compare(a.Began, b.Began) })
	ended := slices.SortedFunc(slices.Values(calls), func(a, b call) int { return cmp.Compare(a.Ended, b.Ended) })
	seen, newest := map[string]int64{}, int64(0) // the highest revisions that have been returned, by key and in all
	for _, c := range began {
		for ; len(ended) > 0 && ended[0].Ended < c.Began; ended = ended[1:] {
			e := ended[0]
			seen[e.Key], newest = max(seen[e.Key], e.Revision), max(newest, e.Revision)
		}
		switch w := writes[c.Revision]; {
		case c.Op != "get" && c.Revision <= newest:
			return fmt.Errorf("a write is out of order, because revision %d was returned before it began: %+v", newest, c)
		case c.Revision < seen[c.Key]:
			return fmt.Errorf("a read is stale, because revision %d was returned before it began: %+v", seen[c.Key], c)
		case c.Revision > 0 && (w.Key != c.Key || w.Value != c.Value || w.Began > c.Ended):
			return fmt.Errorf("a read does not match its write: %+v and %+v", c, w)
		}
	}
	return nil
}

func TestCheckHistory(t *testing.T) {
	for want, change := range map[string]func(h []call){
		"<nil>":          func([]call) {},
		"failed":         func(h []call) { h[2].Error = "no leader" },
		"same revision":  func(h []call) { h[1].Revision = 2 },
		"no write":       func(h []call) { h[1].Revision = 4 },
		"out of order":   func(h []call) { h[0].Revision, h[1].Revision = 3, 2 },
		"stale":          func(h []call) { h[2].Revision, h[2].Value = 2, "a" },
		"does not match": func(h []call) { h[2].Value = "a" },
	} {
		h := []call{{"set", "k", "a", "", 2, 1, 2}, {"set", "k", "b", "", 3, 3, 4}, {"get", "k", "b", "", 3, 5, 6}}
		change(h)
		if err := checkHistory(h, firstRevision); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
