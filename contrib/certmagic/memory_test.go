package replkvcertmagic

import (
	"fmt"
	"testing"

	"github.com/replkv/replkv/kv"
)

func TestMemoryDropsOnlyUnusedFiles(t *testing.T) {
	var m memory
	m.record(draft{"pki/root": {1}, "used": {1}, "unused": {1}}, 1, 0, false)
	large := make([]byte, generationBytes/8)
	for i := range 100 {
		m.record(draft{fmt.Sprint(i): large}, kv.Revision(2+i), 0, true)
		m.get("used")
	}
	if n := len(m.recent) + len(m.older); n > 24 {
		t.Errorf("%d files are left", n)
	}
	for name, kept := range map[string]bool{"pki/root": true, "used": true, "99": true, "unused": false} {
		if (m.get(name).value != nil) != kept {
			t.Errorf("%s: want kept = %v", name, kept)
		}
	}
}

func TestMemoryGoesBackOnlyWithTheStore(t *testing.T) {
	var m memory
	m.record(draft{"a": []byte("new"), "b": []byte("new")}, 10, 0, true)
	m.record(draft{"a": []byte("late")}, 9, 9, false)
	if got := m.get("a").value; string(got) != "new" {
		t.Errorf("a read that began before the write has replaced it: %q", got)
	}
	m.record(draft{"a": []byte("other")}, 2, 10, false)
	if a, b := m.get("a"), m.get("b"); string(a.value) != "other" || b.rev != 0 {
		t.Errorf("after a new store has answered: %v, %v", a, b)
	}
}
