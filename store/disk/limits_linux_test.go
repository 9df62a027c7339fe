package disk

import "testing"

// withQuota is a file system that is limited by a quota.
type withQuota struct {
	FS
	quota diskQuota
}

func (f withQuota) Limits(string) []Limit { return f.quota.limits() }

func TestQuotaLimits(t *testing.T) {
	for _, c := range []struct {
		quota         diskQuota
		bytes, inodes Limit
	}{
		{quota: diskQuota{usedBytes: 5, usedInodes: 5}},
		{diskQuota{hardBlocks: 4, usedBytes: 96, hardInodes: 9, usedInodes: 2}, Limit{QuotaBytes, 4000, 4096}, Limit{QuotaInodes, 7, 9}},
		{diskQuota{hardBlocks: 4, softBlocks: 1, usedBytes: 2000, softInodes: 9}, Limit{QuotaBytes, 0, 1024}, Limit{QuotaInodes, 9, 9}},
	} {
		if bytes, inodes := Limits(withQuota{NewMem(), c.quota}, "."); bytes != c.bytes || inodes != c.inodes {
			t.Errorf("Limits with quota %+v = %v, %v, want %v, %v", c.quota, bytes, inodes, c.bytes, c.inodes)
		}
	}
}
