package records

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
)

// fillLeaseMap puts n leases, changes some, and reads all of them back.
func fillLeaseMap(t *testing.T, n int64) *leaseMap {
	m := new(leaseMap)
	t.Cleanup(m.close)
	for i := int64(1); i <= n; i++ {
		succeeds(t, m.put(kv.LeaseID(i<<20), leaseNote{i, -i, i % 100}))
	}
	for i := int64(100); i <= n; i += 100 {
		succeeds(t, m.put(kv.LeaseID(i<<20), leaseNote{i, -i, 100}))
	}
	for i := int64(1); i <= n+100; i++ {
		note, found, err := m.get(kv.LeaseID(i << 20))
		if err != nil || found != (i <= n) || (found && note != leaseNote{i, -i, (i-1)%100 + 1}) {
			t.Fatalf("lease %d: %v, %v, %v", i, note, found, err)
		}
	}
	return m
}

func TestLeaseMapSpills(t *testing.T) {
	sweep.Heavy(t)
	m := fillLeaseMap(t, leasesInMemory+8*firstBuckets)
	info, err := m.file.Stat()
	succeeds(t, err)
	if len(m.memory) != leasesInMemory || info.Size() <= firstBuckets*bucketBytes {
		t.Errorf("%d leases in memory, and %d bytes on disk; want a second table", len(m.memory), info.Size())
	}
	m.file.Close()
	if _, _, err := m.get(1); err == nil {
		t.Error("a read error looks like a lease that has ended")
	}
}

func TestLeaseMapWithoutTemporaryDirectory(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	t.Setenv("TMPDIR", missing)
	t.Setenv("TMP", missing)
	if m := fillLeaseMap(t, leasesInMemory+100); m.file != nil {
		t.Errorf("the map uses %s", m.file.Name())
	}
}

func TestLeaseMapWithFullTemporaryDirectory(t *testing.T) {
	const last = leasesInMemory + 2
	m := fillLeaseMap(t, last)
	readOnly, err := os.OpenFile(filepath.Join(t.TempDir(), "full"), os.O_CREATE|os.O_RDONLY, 0o600)
	succeeds(t, err)
	writable := m.file
	m.file = readOnly
	changed := m.put(last<<20, leaseNote{1})
	added := m.put(1, leaseNote{2})
	m.file = writable
	succeeds(t, errors.Join(changed, added, readOnly.Close()))
	for id, want := range map[kv.LeaseID]int64{last << 20: 1, 1: 2, (last - 1) << 20: last - 1} {
		if note, found, err := m.get(id); !found || note[0] != want {
			t.Errorf("lease %d: %v, %v, %v", id, note, found, err)
		}
	}
}
