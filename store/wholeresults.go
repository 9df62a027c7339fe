package store

import (
	"container/list"
	"slices"
)

// wholeResults are the newest results that their sessions could keep only in part, or not at all.
// Every member computes them, so the next leader has them too. They only improve the answer to a
// retry. They are no part of the state, and end with the process. The zero value is empty.
type wholeResults struct {
	byID        map[resultID]*list.Element
	oldestFirst *list.List // of *wholeResult
	bytes       int64
}

type wholeResult struct {
	id       resultID
	enc      []byte
	answered uint64 // index of the latest entry that has got it
}

// size includes the bookkeeping.
func (r *wholeResult) size() int64 { return int64(cap(r.enc)) + 200 }

// wholeResultBytes returns how much memory they may take.
func (o *Options) wholeResultBytes() int64 { return min(o.CacheBytes/4, 8<<20) }

// add takes over enc, and drops the oldest results until all fit into budget.
func (w *wholeResults) add(id resultID, enc []byte, budget int64) {
	r := &wholeResult{id: id, enc: enc}
	if r.size() > budget {
		return
	}
	if w.byID == nil {
		w.byID = map[resultID]*list.Element{}
		w.oldestFirst = list.New()
	}
	w.byID[id] = w.oldestFirst.PushBack(r)
	w.bytes += r.size()
	for w.bytes > budget {
		w.drop(w.oldestFirst.Front().Value.(*wholeResult).id)
	}
}

// drop does nothing if there is no such result.
func (w *wholeResults) drop(id resultID) {
	if e := w.byID[id]; e != nil {
		w.bytes -= w.oldestFirst.Remove(e).(*wholeResult).size()
		delete(w.byID, id)
	}
}

// answer returns a copy of a result, or nil. An entry gets each result only once, because its limits
// do not count these bytes.
func (w *wholeResults) answer(id resultID, entry uint64) []byte {
	e := w.byID[id]
	if e == nil {
		return nil
	}
	r := e.Value.(*wholeResult)
	if r.answered == entry {
		return nil
	}
	r.answered = entry
	return slices.Clone(r.enc)
}
