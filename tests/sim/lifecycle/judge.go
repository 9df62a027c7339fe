package lifecycle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/replkv/replkv"
)

// This file compares data with the ledger.

// audit judges the data that a process serves, and reports whether it could read it. From then on, the store must keep
// what it has shown, and what it lacks must not come back.
func (l *ledger) audit(p *process) bool {
	counted := l.snapshot(everyWrite)
	items, err := scan(p, replkv.All())
	history := p.lineage()
	if err != nil {
		return false
	}
	l.site.Count(countAudits)
	l.mu.Lock()
	needed := slices.DeleteFunc(slices.Clone(counted), func(w write) bool {
		return l.exposed[w.lineage] && !isArchived(&w) && (w.lineage != history || history == lineage{})
	})
	l.mu.Unlock()
	revisions := map[string]replkv.Revision{}
	for _, w := range l.judge("the store", items, needed) {
		revisions[w.key] = w.revision
	}
	known := map[string]bool{}
	for _, w := range counted {
		known[w.key] = true
	}
	lost := 0
	l.change(func(w *write) {
		switch revision, present := revisions[w.key]; {
		case present && w.revision == 0:
			l.seeLocked(w, revision, history)
		case present:
			w.lineage, w.waived = history, false
		case w.waived || known[w.key] && w.counts():
			w.gone = true
			if !w.waived {
				lost++
			}
			w.waived = false
		}
	})
	if lost > 0 {
		l.site.Count(countLosses)
		l.site.Note("%d writes are lost", lost)
	}
	return true
}

func scan(p *process, r replkv.Range) (items []replkv.Item, _ error) {
	ctx, cancel := context.WithTimeout(p.ctx, 2*second)
	defer cancel()
	for item, err := range p.db.Load().Scan(ctx, r) {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, p.ctx.Err()
}

// expired reports whether a process, which may be nil, has no key with the short TTL any more.
func (l *ledger) expired(p *process) bool {
	if p == nil || p.db.Load() == nil {
		return false
	}
	var keys []string
	l.change(func(w *write) {
		if w.ttl == shortTTL {
			keys = append(keys, w.key)
		}
	})
	for _, key := range slices.Backward(keys) {
		if _, err := p.db.Load().Get(p.ctx, key); !errors.Is(err, replkv.ErrNotFound) {
			return false
		}
	}
	return true
}

// judge fails the life unless items have the needed writes, and are the result of a beginning of each lineage. It
// returns the writes that items have, in their order and with their revisions.
func (l *ledger) judge(what string, items []replkv.Item, needed []write) (present []write) {
	var all []write
	l.change(func(w *write) { all = append(all, *w) })
	present, failure := compare(all, items, needed)
	if failure != nil {
		l.site.fail(failure.Kind, "%s %s", what, failure.Detail)
	}
	return present
}

func failed(kind, format string, args ...any) *Failure {
	return &Failure{Kind: kind, Detail: fmt.Sprintf(format, args...)}
}

func compare(all []write, items []replkv.Item, needed []write) (present []write, _ *Failure) {
	stored, registers := map[string]replkv.Item{}, map[string]string{}
	for _, item := range items {
		if strings.HasPrefix(item.Key, registerPrefix) {
			registers[item.Key] = string(item.Value)
		} else {
			stored[item.Key] = item
		}
	}
	for _, w := range needed {
		if _, ok := stored[w.key]; !ok && w.counts() {
			why := cmp.Or(w.archived, "no majority of the disks was lost by a mishap")
			return nil, failed("a write is lost although "+why, "lacks %v", &w)
		}
	}
	newest, unknown := map[lineage]replkv.Revision{}, maps.Clone(stored)
	for _, w := range all {
		switch item, ok := stored[w.key]; {
		case !ok:
		case w.refused:
			return nil, failed("a refused write has taken effect", "has %v", &w)
		case w.gone && w.ttl == 0:
			return nil, failed("a lost write is back", "has %v", &w)
		case item.CreateRevision != item.ModRevision:
			return nil, failed("a write has taken effect twice", "has %+v", item)
		case w.revision != 0 && w.revision != item.ModRevision:
			return nil, failed("a write has changed its revision", "has %v at revision %d", &w, item.ModRevision)
		default:
			delete(unknown, w.key)
			w.revision = item.ModRevision
			present = append(present, w)
			newest[w.lineage] = max(newest[w.lineage], w.revision)
		}
	}
	for _, w := range all {
		if _, ok := stored[w.key]; !ok && w.counts() && w.lineage != (lineage{}) && w.revision < newest[w.lineage] {
			return nil, failed("a write is lost although a later one is kept", "lacks %v, but has revision %d", &w, newest[w.lineage])
		}
	}
	if len(unknown) > 0 {
		return nil, failed("a key was never written", "has %v", slices.Sorted(maps.Keys(unknown)))
	}
	slices.SortFunc(present, func(a, b write) int { return cmp.Compare(a.revision, b.revision) })
	if model := replay(present); !maps.Equal(model, registers) {
		return nil, failed("the data differs from the model", "has %v, want %v", registers, model)
	}
	return present, nil
}

// replay returns the registers after the writes.
func replay(writes []write) map[string]string {
	registers := map[string]string{}
	for _, w := range writes {
		if w.value != "" {
			registers[w.register] = w.value
		} else {
			delete(registers, w.register)
		}
	}
	return registers
}
