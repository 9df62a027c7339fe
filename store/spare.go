package store

import (
	"maps"
	"slices"

	"github.com/replkv/replkv/internal/command"
)

// spare marks a member as a spare, and records which member it is about to replace.
func (a *applier) spare(op *command.Op) (command.OpStatus, error) {
	id, replaces := string(op.Member), string(op.Replaces)
	m := a.members[id]
	if m.Added == 0 || m.Promote || id == replaces || (replaces != "" && a.members[replaces].Added == 0) {
		return command.Invalid, nil
	}
	m.Spare, m.Replaces = true, replaces
	return command.OK, a.setMember(id, m)
}

// endReplacements is called when a member has been removed. No member is then about to replace it.
func (a *applier) endReplacements(removed string) error {
	for _, id := range slices.Sorted(maps.Keys(a.members)) {
		if m := a.members[id]; m.Replaces == removed {
			m.Replaces = ""
			if err := a.setMember(id, m); err != nil {
				return err
			}
		}
	}
	return nil
}
