package disk

import (
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

var _ LimitedFS = osFS{}

// Limits returns the file system's inodes, and the quotas of the process's user and group. The
// kernel already includes a project's quota in what it reports about the file system.
func (osFS) Limits(dir string) (out []Limit) {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) == nil && st.Files > 0 && (st.Ffree > 0 || !canCreate(dir)) {
		out = append(out, Limit{Inodes, capped(st.Ffree), capped(st.Files)})
	}
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return out
	}
	defer unix.Close(fd)
	for kind, id := range []int{userQuota: os.Geteuid(), groupQuota: os.Getegid()} {
		var q diskQuota
		// The call fails if the file system has no quotas, and before Linux 5.14.
		_, _, errno := unix.Syscall6(unix.SYS_QUOTACTL_FD, uintptr(fd), getQuota<<8|uintptr(kind), uintptr(id), uintptr(unsafe.Pointer(&q)), 0, 0)
		if errno == 0 {
			out = append(out, q.limits()...)
		}
	}
	return out
}

// canCreate reports whether a file can be created. Some file systems always report that no inode is
// free.
func canCreate(dir string) bool {
	name := filepath.Join(dir, "inode.tmp")
	os.Remove(name) // a crash may have left it
	return createEmpty(name) == nil && os.Remove(name) == nil
}

// These are from linux/quota.h.
const (
	getQuota              = 0x800007
	userQuota, groupQuota = 0, 1
	quotaBlockBytes       = 1 << 10
)

// diskQuota is the kernel's struct if_dqblk.
type diskQuota struct {
	hardBlocks, softBlocks, usedBytes  uint64
	hardInodes, softInodes, usedInodes uint64
	_                                  [3]uint64
}

func (q *diskQuota) limits() []Limit {
	limit := func(r Resource, hard, soft, used uint64) Limit {
		if soft > 0 && (hard == 0 || soft < hard) { // it is enforced once its grace period has ended
			hard = soft
		}
		return Limit{r, capped(hard - min(hard, used)), capped(hard)}
	}
	return []Limit{limit(QuotaBytes, q.hardBlocks*quotaBlockBytes, q.softBlocks*quotaBlockBytes, q.usedBytes),
		limit(QuotaInodes, q.hardInodes, q.softInodes, q.usedInodes)}
}
