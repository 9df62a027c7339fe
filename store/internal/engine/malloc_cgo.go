//go:build cgo && linux

package engine

/*
#include <malloc.h>
static void return_large_blocks(int size) {
#ifdef __GLIBC__
	mallopt(M_MMAP_THRESHOLD, size);
#endif
}
*/
import "C"

import (
	"os"
	"strings"
	"sync"
)

// tuneMalloc makes glibc return large blocks to the system as soon as they are freed. Pebble
// allocates its memtables with malloc. By default, once a memtable has been freed, glibc keeps
// blocks of that size and also uses them for small allocations. The process can then end up holding
// twice as much memory as it uses. The setting affects the whole process, so a value set by the
// user takes precedence.
var tuneMalloc = sync.OnceFunc(func() {
	_, set := os.LookupEnv("MALLOC_MMAP_THRESHOLD_")
	if !set && !strings.Contains(os.Getenv("GLIBC_TUNABLES"), "mmap_threshold") {
		C.return_large_blocks(1 << 20)
	}
})
