package records

import (
	"bytes"
	"fmt"
	"iter"

	"github.com/replkv/replkv/internal/inventory"
)

// newInLine is how the value of a job begins that has joined the line of its group, and has not been
// copied since. It belongs to the stored format of package queue.
const newInLine = `{"attempts":0,"since":`

// keepGroups changes the records of a queue's groups, so that their jobs keep their order:
//
//   - The order of a line is that of its keys' revisions, which a copy loses. So each job gets its
//     revision as a field.
//   - A worker takes a turn whose job has yet to arrive for one that was left behind, and deletes it.
//     So the turns come last.
func (l *Loader) keepGroups(records iter.Seq2[Record, error]) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		var turns []Record
		var last error
		for r, err := range records {
			if err != nil {
				last = err
				break
			}
			_, kind := inventory.SplitQueueKey(r.Key)
			if kind == inventory.LineKeys && r.revision > 0 && bytes.HasPrefix(r.Value, []byte(newInLine)) {
				r.Value = fmt.Appendf(nil, `{"committed":%d,%s`, r.revision, r.Value[1:])
			}
			if kind == inventory.TurnKeys {
				turns = append(turns, r)
				l.hasTurns.Store(true)
			} else if !yield(r, nil) {
				return
			}
		}
		for _, r := range turns { // also after an error, which says that all earlier records are done
			if !yield(r, nil) {
				return
			}
		}
		if last != nil {
			yield(Record{}, last)
		}
	}
}
