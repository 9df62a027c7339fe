package overlay

// patch replaces text in a file below GOROOT/src.
type patch struct{ file, old, new string }

var patches = []patch{
	// Use a constant seed for all random numbers in the runtime, including the seeds of hash
	// functions.
	{"runtime/rand.go", "\tglobalRand.state.Init(*seed)\n",
		"\t*seed = [32]byte{'r', 'e', 'p', 'l', 'a', 'y'}\n\tglobalRand.state.Init(*seed)\n"},
	{"runtime/rand.go", "\tmp := getg().m\n\tc := &mp.chacha8\n", `	if b := getg().bubble; b != nil {
		return replayNext(&b.rand)
	}
	if mainStarted {
		return replayNext(&replayRand)
	}
	mp := getg().m
	c := &mp.chacha8
`},
	{"runtime/rand.go", "// rand32 is uint32(rand()), called from compiler-generated code.\n", `// replayRand is the state of the random number generator outside bubbles.
var replayRand uint64

// replayBubbles is the number of running bubbles.
var replayBubbles int32

// replayNext is splitmix64.
//
//go:nosplit
func replayNext(state *uint64) uint64 {
	*state += 0x9e3779b97f4a7c15
	z := *state
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// replaySeed returns the seed for a bubble's stream.
func replaySeed() uint64 {
	seed := uint64(1)
	for _, c := range []byte(gogetenv("REPLKV_SIM_SCHEDULE")) {
		seed = seed*31 + uint64(c)
	}
	return seed
}

// rand32 is uint32(rand()), called from compiler-generated code.
`},
	// The number of threads and the times at which they are created depend on real time. Threads must
	// therefore not take random numbers from the program's stream, and their allocations must not
	// affect the addresses of the program's data, because the iteration order of a map whose keys are
	// pointers, such as a context's children, depends on these addresses.
	{"runtime/rand.go", "\tmp.cheaprand = rand()\n", "\tmp.cheaprand = bootstrapRand()\n"},
	{"runtime/proc.go", "\tmp := &new(mPadded).m\n",
		"\tmp := (*m)(add(persistentalloc(2*unsafe.Sizeof(mPadded{}), 2048, &memstats.other_sys), mallocHeaderSize))\n"},
	{"runtime/runtime2.go", "\tw := mWeakPointer{m: new(atomic.Pointer[m])}\n",
		"\tw := mWeakPointer{m: (*atomic.Pointer[m])(persistentalloc(goarch.PtrSize, 0, &memstats.other_sys))}\n"},
	{"runtime/proc.go", "func malg(stacksize int32) *g {\n\tnewg := new(g)\n", `func malg(stacksize int32) *g {
	if stacksize >= 16384 { // a thread's stack
		size := uintptr(round2(stackSystem + stacksize))
		gp := (*g)(persistentalloc(unsafe.Sizeof(g{}), 0, &memstats.other_sys))
		gp.stack.lo = uintptr(persistentalloc(size, 4096, &memstats.other_sys))
		gp.stack.hi = gp.stack.lo + size
		gp.stackguard0 = gp.stack.lo + stackGuard
		gp.stackguard1 = ^uintptr(0)
		return gp
	}
	newg := new(g)
`},
	// Each bubble has its own stream of random numbers.
	{"runtime/synctest.go", "\tactive  int // other sources of activity\n", "\tactive  int // other sources of activity\n\trand uint64\n"},
	{"runtime/synctest.go", "\tbubble.now = synctestBaseTime\n", `	bubble.now = synctestBaseTime
	bubble.rand = replaySeed()
	gp.m.p.ptr().schedtick = 0
	replayBubbles++
	defer func() { replayBubbles-- }()
`},
	// Make select's choice among ready cases deterministic, as well as the order in which simultaneous
	// timers fire.
	{"runtime/select.go", "\t\tj := cheaprandn(uint32(norder + 1))\n", `		j := cheaprandn(uint32(norder + 1))
		if gp.bubble != nil {
			j = uint32(replayNext(&gp.bubble.rand) >> 32 * uint64(norder+1) >> 32)
		}
`},
	{"runtime/time.go", "\t\t\tt.rand = cheaprand()\n", "\t\t\tt.rand = uint32(replayNext(&getg().bubble.rand) >> 32)\n"},
	// A semaphore's waiters are kept in a tree whose shape is random. Take this randomness from the
	// bubble's stream.
	{"runtime/sema.go", "\ts.ticket = cheaprand() | 1\n", `	s.ticket = cheaprand() | 1
	if b := getg().bubble; b != nil {
		s.ticket = uint32(replayNext(&b.rand)>>32) | 1
	}
`},
	// Some packages record when they were initialized and use that time later, even inside bubbles, so
	// it must be constant.
	{"runtime/time.go", "\treturn time_now()\n", "\treturn 946684800, 0, 0\n"},
	// A goroutine that has been waiting for a mutex for a millisecond is given priority. Measure this
	// time with the bubble's clock.
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {\n", `func internal_sync_nanotime() int64 {
	if b := getg().bubble; b != nil {
		return b.now
	}
`},
	// Do not preempt goroutines because real time has passed, and keep the processor during system
	// calls. This must also apply before the first bubble runs, so that the heap is the same each
	// time.
	{"runtime/proc.go", "func retake(now int64) uint32 {\n", `func retake(now int64) uint32 {
	if now != 0 {
		return 0
	}
`},
	// Goroutines that wake each other share a time slice, and run ahead of the queue. Without its end, they could keep
	// the goroutine that would stop them from ever running. So the slice is a number of turns.
	{"runtime/proc.go", "func runqget(pp *p) (gp *g, inheritTime bool) {\n", `// replayTurns counts the turns of the current time slice.
var replayTurns int

func runqget(pp *p) (gp *g, inheritTime bool) {
	if next := pp.runnext.ptr(); next != nil && next.bubble != nil && replayTurns >= 10_000 {
		pp.runnext = 0
		runqput(pp, next, false)
	}
	if gp, inheritTime = replayNextInQueue(pp); gp != nil && gp.bubble != nil {
		if replayTurns++; !inheritTime {
			replayTurns = 0
		}
	}
	return gp, inheritTime
}

func replayNextInQueue(pp *p) (gp *g, inheritTime bool) {
`},
	// The scheduler checks its global queue on every 61st turn. While a bubble is running, only count
	// turns inside bubbles.
	{"runtime/proc.go", "\tif !inheritTime {\n\t\tmp.p.ptr().schedtick++\n\t}\n",
		"\tif !inheritTime && (replayBubbles == 0 || gp.bubble != nil) {\n\t\tmp.p.ptr().schedtick++\n\t}\n"},
	// Make crypto/rand deterministic, too.
	{"crypto/internal/sysrand/rand.go", "func Read(b []byte) {\n", `func Read(b []byte) {
	for i := range b {
		b[i] = byte(replayRand() >> 32)
	}
}

//go:linkname replayRand runtime.rand
func replayRand() uint64

func systemRead(b []byte) {
`},
}
