package sizing

import (
	"errors"
	"log/slog"
	"path"
	"strings"
	"testing"
	"testing/fstest"
)

func TestCgroupLimit(t *testing.T) {
	v1 := func(root string) string {
		return "9 1 0:7 " + root + " /cg rw shared:4 - cgroup cgroup rw,cpu,memory\n"
	}
	v2 := func(root string) string { return "8 1 0:6 " + root + " /cg rw - cgroup2 cgroup2 rw\n" }
	type files map[string]string
	for _, c := range []struct {
		name, groups, mounts string
		files                files
		want                 uint64
		failure              string
	}{
		{"no cgroups", "", "", nil, noLimit, ""},
		{"unused cgroups", "0::/", "1 0 8:1 / / rw - ext4 /dev/a rw", nil, noLimit, ""},
		{"no memory controller", "2:cpu:/a", v1("/"), nil, noLimit, ""},
		{"v1 with colons", "3:cpu,memory:/a:b:c", v1("/a:b:c"), files{"memory.limit_in_bytes": "7"}, 7, ""},
		{"v2 with colons", "0::/a:b:c", v2("/"), files{"a:b:c/memory.max": "7"}, 7, ""},
		{"namespace", "0::/", v2("/"), files{"memory.max": "7"}, 7, ""},
		{"both versions", "0::/a\n3:memory:/b", v2("/") + v1("/"), files{"b/memory.limit_in_bytes": "7"}, 7, ""},
		{"v1 ancestor", "3:memory:/a", v1("/a"), files{"memory.limit_in_bytes": "9", "memory.stat": "rss 1\nhierarchical_memory_limit 7"}, 7, ""},
		{"v2 ancestor", "0::/a/b/c", v2("/"), files{"a/b/c/cgroup.procs": "1", "a/b/memory.max": "9", "a/memory.max": "7"}, 7, ""},
		{"MemoryHigh", "0::/a", v2("/"), files{"a/memory.max": "9", "a/memory.high": "7"}, 7, ""},
		{"MemoryHigh of a slice", "0::/a/b", v2("/"), files{"a/b/memory.high": "max", "a/memory.high": "7"}, 7, ""},
		{"MemoryHigh above the maximum", "0::/a", v2("/"), files{"a/memory.max": "7", "a/memory.high": "9"}, 7, ""},
		{"LXC", "0::/", v2("/"), files{"memory.max": "max", "../proc/meminfo": "MemTotal:       7 kB\nMemFree:  1 kB"}, 7 << 10, ""},
		{"large machine", "0::/", v2("/"), files{"memory.max": "7", "../proc/meminfo": "MemTotal: 9 kB"}, 7, ""},
		{"masked meminfo", "0::/", v2("/"), files{"memory.max": "7", "../proc/meminfo": " "}, 7, ""},
		{"unlimited", "0::/a", v2("/"), files{"a/memory.max": "max"}, noLimit, ""},
		{"escapes", `0::/a\x2db - c`, v2(`/a\134x2db\040-\040c`), files{"memory.max": "7"}, 7, ""},
		{"other mounts", "0::/ab", "odd\n" + v2("/a") + v2("/ab") + v2("/"), files{"memory.max": "7", "b/memory.max": "1"}, 7, ""},
		{"not mounted", "0::/a", v2("/b"), files{"memory.max": "7"}, noLimit, "not mounted"},
		{"outside of the namespace", "0::/../a", v2("/"), files{"memory.max": "7"}, noLimit, "not mounted"},
		{"hidden", "0::/a", v2("/"), nil, noLimit, "cg/a"},
		{"v1 without its file", "3:memory:/", v1("/"), nil, noLimit, "memory.limit_in_bytes"},
		{"bad number", "0::/a", v2("/"), files{"a/memory.max": "much", "memory.max": "7"}, 7, "much"},
		{"no mountinfo", "0::/a", "", nil, noLimit, "mountinfo"},
		{"bad line", "memory", v2("/"), nil, noLimit, "malformed"},
	} {
		root := fstest.MapFS{}
		add := func(name, text string) {
			if text != "" {
				root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
			}
		}
		add("proc/self/cgroup", c.groups)
		add("proc/self/mountinfo", c.mounts)
		for name, text := range c.files {
			add(path.Join("cg", name), text)
		}
		got, err := containerLimit(root)
		if got != c.want || (err == nil) != (c.failure == "") || (err != nil && !strings.Contains(err.Error(), c.failure)) {
			t.Errorf("%s: got %d, %v; want %d, %q", c.name, got, err, c.want, c.failure)
		}
	}
}

func TestUnreadableCgroupWarns(t *testing.T) {
	p := Process{Memory: 8 << 30, CgroupErr: errors.New("not mounted")}
	for cache, want := range map[int64]bool{0: true, 16 * mib: false} {
		var out strings.Builder
		NewWarner(p, p.Sizes(cache), slog.New(slog.NewTextHandler(&out, nil)))
		if got := strings.Contains(out.String(), "CacheBytes") && strings.Contains(out.String(), "not mounted"); got != want {
			t.Errorf("with CacheBytes %d, the log has %q", cache, &out)
		}
	}
}
