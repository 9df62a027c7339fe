// Package opkind has the one table of the kinds of operation. Apply, the quota, the
// limits on keys and values, the rules of a transaction and authorization all read it.
// docs/internals/operations.md says how to add a kind.
package opkind

// Row says what a kind of operation does. Apply reads it, so a row must never change once it is
// released.
type Row struct {
	Name string
	// Command is its command.Kind, and Step its kv.OpKind. Each is 0 if the kind does not occur
	// there.
	Command, Step uint8
	Format        uint32 // the lowest format that has it

	Reads   bool // its result reveals the items in its range, even without ReturnPrev
	Puts    Put  // what it stores under its one key
	Deletes bool // it deletes the keys in its range
	Grows   bool // it can make the state grow, so a full store refuses it
}

// Put is what an operation stores.
type Put uint8

const (
	Nothing Put = iota
	Value       // bytes that the operation carries
	Number      // a number, whose size needs no limit
)

var table = []Row{
	{Name: "Set", Command: 1, Step: 1, Format: 1, Puts: Value, Grows: true},
	{Name: "Get", Step: 2, Format: 1, Reads: true},
	{Name: "Delete", Command: 2, Step: 3, Format: 1, Deletes: true},
	{Name: "DeleteRange", Command: 3, Format: 1, Deletes: true},
	{Name: "Txn", Command: 9, Step: 4, Format: 1}, // it does what its steps do
	{Name: "Add", Command: 15, Step: 5, Format: 2, Reads: true, Puts: Number, Grows: true},

	{Name: "Grant", Command: 10, Format: 1, Grows: true},
	{Name: "Recreate", Command: 20, Format: 5, Grows: true},
	{Name: "Revoke", Command: 11, Format: 1},
	{Name: "Compact", Command: 6, Format: 1},

	// Only members propose these.
	{Name: "Epoch", Command: 4, Format: 1},
	{Name: "OpenSession", Command: 5, Format: 1},
	{Name: "Admit", Command: 8, Format: 1},
	{Name: "Renew", Command: 12, Format: 1},
	{Name: "Raise", Command: 13, Format: 1},
	{Name: "Spare", Command: 14, Format: 2},
	{Name: "Name", Command: 16, Format: 3},
	{Name: "Bar", Command: 17, Format: 3},
	{Name: "Expire", Command: 18, Format: 5},
	{Name: "Extend", Command: 19, Format: 5},
}

var commands, steps = func() (commands, steps [256]Row) {
	for _, r := range table {
		commands[r.Command], steps[r.Step] = r, r
	}
	commands[0], steps[0] = Row{}, Row{}
	return commands, steps
}()

// OfCommand returns the row of a command.Kind. The caller must not modify it.
func OfCommand[K ~uint8](kind K) *Row { return &commands[kind] }

// OfStep returns the row of a kv.OpKind. The caller must not modify it.
func OfStep[K ~uint8](kind K) *Row { return &steps[kind] }

// Known reports whether the table has the kind. One that it lacks must be refused.
func (r *Row) Known() bool { return r.Name != "" }

// Writes reports whether the operation itself puts or deletes keys.
func (r *Row) Writes() bool { return r.Puts != Nothing || r.Deletes }
