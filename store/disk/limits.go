package disk

import "github.com/replkv/replkv/store/internal/oserr"

// Resource is something that a disk can run out of. Its values are part of a member's status.
type Resource string

// These are the resources of a disk.
const (
	Bytes       Resource = "bytes"
	Inodes      Resource = "inodes"
	QuotaBytes  Resource = "quota bytes" // of the quota of the process's user or group
	QuotaInodes Resource = "quota inodes"
)

// Limit is how much of a resource is left.
type Limit struct {
	Resource    Resource
	Free, Total int64
}

// LimitedFS is a file system that knows more limits than GetDiskUsage reports.
type LimitedFS interface{ Limits(dir string) []Limit }

// Limits returns the limits that leave the fewest bytes and the fewest inodes to files in dir. A
// limit is zero if the file system does not report it. Inodes and quotas are known only on Linux.
func Limits(fs FS, dir string) (bytes, inodes Limit) {
	var all []Limit
	if du, err := fs.GetDiskUsage(dir); err == nil {
		all = append(all, Limit{Bytes, capped(du.AvailBytes), capped(du.TotalBytes)})
	}
	if l, ok := fs.(LimitedFS); ok {
		all = append(all, l.Limits(dir)...)
	}
	for _, l := range all {
		lowest := &bytes
		if l.Resource == Inodes || l.Resource == QuotaInodes {
			lowest = &inodes
		}
		if l.Total > 0 && (lowest.Total == 0 || l.Free < lowest.Free) { // many FUSE file systems report zeros
			*lowest = l
		}
	}
	return bytes, inodes
}

// Full reports whether an operation has failed because one of the limits was reached.
func Full(err error) bool { return oserr.DiskFull(err) }

func capped(n uint64) int64 { return int64(min(n, 1<<62)) }
