package sizing

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// automemlimit reads cgroups too, but v0.7 refuses a path with a colon. To require v1 would break
// applications that use the API of v0.7.

const noLimit uint64 = math.MaxUint64

// cgroup is the control group that accounts for the memory of a process. See cgroups(7).
type cgroup struct {
	path string // within its hierarchy; "" if there is none
	v1   bool
}

// containerLimit returns how much memory a process on Linux can use, or noLimit. See cgroupLimit.
func containerLimit(root fs.FS) (uint64, error) {
	limit, err := cgroupLimit(root)
	return min(limit, shownMemory(root)), err
}

// shownMemory returns the total in /proc/meminfo, or noLimit. In an LXC container, that is the limit
// even if it belongs to a hidden cgroup, whereas sysinfo(2) reports the memory of the host.
func shownMemory(root fs.FS) uint64 {
	info, _ := fs.ReadFile(root, "proc/meminfo")
	return cmp.Or(numberAfter(info, "MemTotal:")<<10, noLimit)
}

// numberAfter returns the number that follows a name in a table of the kernel, or 0.
func numberAfter(table []byte, name string) (n uint64) {
	_, rest, _ := strings.Cut(string(table), name)
	fmt.Sscan(rest, &n)
	return n
}

// cgroupLimit returns the lowest memory limit of this process's cgroup and its ancestors, or
// noLimit. root is the root directory. After an error, the result is the lowest limit that could be
// read.
func cgroupLimit(root fs.FS) (uint64, error) {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if errors.Is(err, fs.ErrNotExist) {
		return noLimit, nil
	}
	if err != nil {
		return noLimit, err
	}
	group, err := memoryCgroup(string(groups))
	if group.path == "" {
		return noLimit, err
	}
	table, err := fs.ReadFile(root, "proc/self/mountinfo")
	if err != nil {
		return noLimit, err
	}
	mounts := group.mounts(string(table))
	if len(mounts) == 0 && group.path == "/" { // the system does not use cgroups
		return noLimit, nil
	}
	limit, complete := noLimit, false
	failure := fmt.Errorf("the cgroup %s is not mounted", group.path)
	for _, m := range mounts { // one mount may show more ancestors than another, or be hidden
		below, ok := strings.CutPrefix(group.path+"/", strings.TrimSuffix(m.root, "/")+"/")
		if !ok || strings.HasPrefix(below, "../") {
			continue
		}
		var n uint64
		n, failure = group.limit(root, m.dir, path.Join(m.dir, below))
		limit = min(limit, n)
		complete = complete || failure == nil
	}
	if complete {
		return limit, nil
	}
	return limit, failure
}

// memoryCgroup parses /proc/self/cgroup. The memory controller belongs to version 2 unless a
// hierarchy of version 1 has it.
func memoryCgroup(text string) (group cgroup, err error) {
	for line := range strings.SplitSeq(text, "\n") {
		fields := strings.SplitN(line, ":", 3) // the path may contain colons
		switch {
		case line == "":
		case len(fields) < 3:
			err = fmt.Errorf("/proc/self/cgroup has the malformed line %q", line)
		case listsMemory(fields[1]):
			return cgroup{path: fields[2], v1: true}, nil
		case fields[0] == "0":
			group.path = fields[2]
		}
	}
	return group, err
}

func listsMemory(list string) bool { return slices.Contains(strings.Split(list, ","), "memory") }

// mount shows the cgroup root and its descendants in the directory dir, which is a name for package
// fs.
type mount struct{ root, dir string }

// mounts returns the mounts of g's hierarchy. table is /proc/self/mountinfo, which
// proc_pid_mountinfo(5) describes.
func (g cgroup) mounts(table string) (mounts []mount) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	for line := range strings.SplitSeq(table, "\n") {
		before, after, _ := strings.Cut(line, " - ")
		place := strings.Split(before, " ")
		system := strings.Split(after, " ") // type, source and options
		if len(place) < 5 || len(system) < 3 {
			continue
		}
		if (g.v1 && system[0] == "cgroup" && listsMemory(system[2])) || (!g.v1 && system[0] == "cgroup2") {
			mounts = append(mounts, mount{unescape(place[3]), path.Join(".", unescape(place[4]))})
		}
	}
	return mounts
}

// limit reads the limit of the cgroup in dir, and those of its ancestors. top is the directory of
// the mount.
func (g cgroup) limit(root fs.FS, top, dir string) (uint64, error) {
	if g.v1 {
		limit, err := readLimit(root, path.Join(dir, "memory.limit_in_bytes"))
		return min(limit, inheritedLimit(root, dir)), err
	}
	limit := noLimit
	_, failure := fs.Stat(root, dir)
	for ; ; dir = path.Dir(dir) {
		for _, name := range []string{"memory.max", "memory.high"} { // above the second, the kernel stalls the process
			n, err := readLimit(root, path.Join(dir, name))
			limit = min(limit, n)
			if !errors.Is(err, fs.ErrNotExist) { // the root has no such file, nor has a cgroup without the memory controller
				failure = cmp.Or(failure, err)
			}
		}
		if dir == top || dir == "." {
			return limit, failure
		}
	}
}

// inheritedLimit returns what the ancestors of a cgroup of version 1 allow. Sandboxes may lack that
// file.
func inheritedLimit(root fs.FS, dir string) uint64 {
	stat, _ := fs.ReadFile(root, path.Join(dir, "memory.stat"))
	return cmp.Or(numberAfter(stat, "hierarchical_memory_limit "), noLimit)
}

func readLimit(root fs.FS, name string) (uint64, error) {
	content, err := fs.ReadFile(root, name)
	text := strings.TrimSpace(string(content))
	if err != nil || text == "max" {
		return noLimit, err
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return noLimit, fmt.Errorf("/%s contains %.40q, which is not a limit", name, text)
	}
	return cmp.Or(n, noLimit), nil
}
