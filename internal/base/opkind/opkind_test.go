package opkind

import "testing"

// released has the format of each kind that a release knows. A member of such a release stops at
// any other kind.
var released = map[string]uint32{
	"Set": 1, "Get": 1, "Delete": 1, "DeleteRange": 1, "Txn": 1, "Grant": 1, "Revoke": 1, "Compact": 1,
	"Epoch": 1, "OpenSession": 1, "Admit": 1, "Renew": 1, "Raise": 1, "Add": 2, "Spare": 2, "Name": 3, "Bar": 3,
}

// newestReleased is the newest format that a release has fixed.
const newestReleased = 4

func TestRows(t *testing.T) {
	for _, r := range table {
		if format, ok := released[r.Name]; ok && r.Format != format {
			t.Errorf("%s was released in format %d, not %d", r.Name, format, r.Format)
		} else if !ok && r.Format <= newestReleased {
			t.Errorf("%s is new, so its row needs a format above %d", r.Name, newestReleased)
		}
		if r.Puts != Nothing && !r.Grows {
			t.Errorf("%s puts a key, so it can grow the state", r.Name)
		}
		if r.Step != 0 && r.Name != "Txn" && !r.Reads && !r.Writes() {
			t.Errorf("the step %s neither reads nor writes, so it would need no permission", r.Name)
		}
		if r.Command != 0 && *OfCommand(r.Command) != r || r.Step != 0 && *OfStep(r.Step) != r {
			t.Errorf("%s shares a number with another row", r.Name)
		}
	}
	if OfCommand(uint8(0)).Known() || OfStep(uint8(0)).Known() {
		t.Error("the number 0 has a row")
	}
}
