package replkvcertmagic

import (
	"path"
	"sync"

	"github.com/replkv/replkv/kv"
)

const (
	generationBytes = 64 << 20 // more than the 10,000 certificates that Caddy's cache holds by default
	entryBytes      = 100      // for an entry, besides its name and its value
)

// version is the value that a file had at a revision. The value is nil if the file was absent.
type version struct {
	value []byte
	rev   kv.Revision
}

// memory has the newest version of each file that this process has read or written. The entry DIR/
// records the deletion of a directory. When recent is full, it replaces older. So memory drops only
// files that have not been used for a whole generation.
type memory struct {
	mu              sync.Mutex // protects all fields
	recent, older   map[string]version
	size            int         // of recent
	newest, written kv.Revision // of all versions, and of this process's writes
}

// revisions returns the newest revision that this process has seen, and that of its latest write.
func (m *memory) revisions() (newest, written kv.Revision) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.newest, m.written
}

// get returns the revision 0 for an unknown file. The caller must not change the value.
func (m *memory) get(name string) version {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := m.useLocked(name)
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if deleted := m.useLocked(dir + "/"); deleted.rev > v.rev {
			v = deleted
		}
	}
	return v
}

// namesWithin returns the known names that are dir or lie below it. They may repeat.
func (m *memory) namesWithin(dir string) (names []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, generation := range []map[string]version{m.recent, m.older} {
		for name := range generation {
			if within(name, dir) {
				names = append(names, name)
			}
		}
	}
	return names
}

func (m *memory) useLocked(name string) version {
	v, ok := m.recent[name]
	if !ok {
		if v, ok = m.older[name]; ok {
			m.putLocked(name, v)
		}
	}
	return v
}

// record notes the values that files have at rev. For a linearizable call, seen is the newest
// revision from before the call. If rev is below that, the store has been replaced by a new one,
// and all versions are void.
func (m *memory) record(values draft, rev, seen kv.Revision, wrote bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if rev < seen {
		m.recent = nil
		m.older = nil
		m.size = 0
		m.newest = 0
		m.written = 0
	}
	m.newest = max(m.newest, rev)
	if wrote {
		m.written = max(m.written, rev)
	}
	for name, value := range values {
		if rev > m.useLocked(name).rev {
			m.putLocked(name, version{value, rev})
		}
	}
}

func (m *memory) putLocked(name string, v version) {
	if m.recent == nil || m.size > generationBytes {
		m.older = m.recent
		m.recent = map[string]version{}
		m.size = 0
		for name, v := range m.older {
			if within(name, "pki") { // Caddy reads these only in a reload, and cannot do without them
				m.recent[name] = v
			}
		}
	}
	old, replaces := m.recent[name]
	m.size += len(v.value) - len(old.value)
	if !replaces {
		m.size += len(name) + entryBytes
	}
	m.recent[name] = v
}
