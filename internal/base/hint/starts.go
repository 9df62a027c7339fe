package hint

import "slices"

// An older copy of a store's directory has the same lineage, and repeats revisions with other
// changes. This file tells from the starts of the members whether a client has reached such a copy.
//
// A start is one run of a member, from Open until it stops, and has a random ID. The log of a running
// member never goes back. So a member has the history that a client has seen in two cases:
//
//   - That history already knew the member's present start. This covers a broken connection, and a
//     change to another member.
//   - That history knew the member's previous start, and the member began its present start with a log
//     that reaches as far as the client has seen. This covers a restart.
//
// Anything else, such as two restarts in a row, proves nothing either way. The client must then compare
// its items with the store's. Comparing only the newest item would not do, because two histories can
// agree in it. Neither would raft's terms, which a copy repeats.

// Starts describes the start of the member that has sent a response. The zero value stands for a
// member that does not report its start.
type Starts struct {
	Present   uint32
	Previous  uint32   // 0 if the directory does not remember it
	Inherited uint64   // the index of the last log entry that the present start found in the directory
	Members   []uint32 // the newest start of each member, as far as the store has recorded it; sorted
}

// position is what a client has last seen of a store.
type position struct {
	starts  Starts
	applied uint64 // the index of a log entry that includes all that it has seen
}

func (p position) knows(start uint32) bool {
	return start == p.starts.Present || start != 0 && slices.Contains(p.starts.Members, start)
}

// continuesIn reports whether a member is known to have the history that led to p. Two members that
// do not report their starts are trusted, because every reconnect would otherwise cost a comparison.
func (p position) continuesIn(s Starts) bool {
	return p.knows(s.Present) || s.Previous != 0 && p.knows(s.Previous) && p.applied <= s.Inherited
}

// NoteStarts records the starts in a response to client, and the index of the newest log entry that
// the member had applied.
func (t *Lineages) NoteStarts(client any, s Starts, applied uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.positions == nil {
		t.positions = map[any]position{}
	}
	switch last, ok := t.positions[client]; {
	case ok && last.continuesIn(s):
		applied = max(applied, last.applied) // this member may be behind
	case ok:
		t.doubted = true
	}
	t.positions[client] = position{starts: s, applied: applied}
}

// Doubted reports whether a response since the last call of TakeDoubt may have come from an older
// copy of the store.
func (t *Lineages) Doubted() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.doubted
}

// TakeDoubt is like Doubted, and makes the caller responsible for comparing its items with the store's.
func (t *Lineages) TakeDoubt() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	doubted := t.doubted
	t.doubted = false
	return doubted
}
