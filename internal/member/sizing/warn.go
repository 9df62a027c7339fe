package sizing

import "log/slog"

// leaseBytes is what a lease that is not kept alive takes of the leader's heap. Every member may
// become the leader.
const leaseBytes = 80

// tight returns the name of the limit that a member with these sizes and leases comes near, and
// that limit, or "".
func (p Process) tight(s Sizes, leases int) (name string, limit int64) {
	table := int64(leases) * leaseBytes
	heap := s.Cache/4*p.HeapQuarters + table
	rest := 24*mib + min(s.Budget, usual)/4 // what a load takes besides the cache
	switch {
	case p.Memory > 0 && s.Cache+2*table+rest > p.Memory/5*4: // the garbage collector doubles the heap
		return "container", p.Memory
	case p.HeapLimit > 0 && heap > p.HeapLimit/4*3:
		return "GOMEMLIMIT", p.HeapLimit
	case p.HeapLimit > 0 && p.Memory > 0 && s.Cache > p.Sizes(0).Cache && s.Cache/4*(4-p.HeapQuarters) > p.outside():
		return "container minus GOMEMLIMIT", p.outside()
	}
	return "", 0
}

// Warner warns if a member may run out of memory. Its methods must not be called concurrently.
type Warner struct {
	process Process
	sizes   Sizes
	log     *slog.Logger
	warned  int // the number of leases at the last warning about them, or 0
}

// NewWarner returns a Warner. It warns at once if the program has set a cache that is too large, or
// if the default may be.
func NewWarner(p Process, s Sizes, log *slog.Logger) *Warner {
	if p.CgroupErr != nil && s.Cache == p.Sizes(0).Cache {
		log.Warn("cannot read the memory limit of the cgroup, so the default cache may be too large; set CacheBytes",
			"cache_bytes", s.Cache, "error", p.CgroupErr)
	}
	if name, limit := p.tight(s, 0); name != "" && s.Cache > p.Sizes(0).Cache {
		log.Warn("the cache may grow beyond the memory limit; lower CacheBytes or leave it at its default, or raise the limit",
			"cache_bytes", s.Cache, "default_bytes", p.Sizes(0).Cache, "limit", name, "limit_bytes", limit)
	}
	return &Warner{process: p, sizes: s, log: log}
}

// fewLeases take too little memory to be the cause of a shortage.
const fewLeases = 50_000

// Leases warns if there are too many leases in memory. It warns again after their number has
// doubled, or has fallen by half and risen again.
func (w *Warner) Leases(n int) {
	if n < w.warned/2 {
		w.warned = 0
	}
	if n < max(fewLeases, 2*w.warned) {
		return
	}
	if name, limit := w.process.tight(w.sizes, n); name != "" {
		w.warned = n
		w.log.Warn("leases bring this member near its memory limit; raise the limit, lower CacheBytes, or use the option TTL instead of Grant",
			"leases", n, "cache_bytes", w.sizes.Cache, "limit", name, "limit_bytes", limit)
	}
}
