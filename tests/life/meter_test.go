package life

import (
	"errors"
	"io/fs"
	"path/filepath"
	"runtime"
	"strings"
	"testing/synctest"
	"time"
)

// sample is what a life costs at one moment. Sizes on disk are those of the largest member.
type sample struct {
	// The work since the previous sample.
	cpu       time.Duration
	allocated int64 // bytes
	scrubbed  bool  // a scrub was part of it

	heap, goroutines, openFiles int64
	files                       int64         // in the directories of all members
	state, log, archive         int64         // bytes
	archiveAge                  time.Duration // of the oldest base or chunk
}

// meter takes samples. Its own work is not part of them.
type meter struct {
	w         *world
	at        time.Time
	cpu       time.Duration
	allocated uint64
}

func newMeter(w *world) *meter {
	m := &meter{w: w}
	m.sample()
	return m
}

func (m *meter) sample() (s sample) {
	synctest.Wait() // no flush or compaction is halfway done, however slow the machine is
	var mem runtime.MemStats
	runtime.ReadMemStats(&mem)
	s.cpu, s.allocated = cpuTime(m.w.t)-m.cpu, int64(mem.TotalAlloc-m.allocated)
	s.goroutines, s.openFiles = int64(runtime.NumGoroutine()), openFiles(m.w.t)
	for i, db := range m.w.dbs {
		scrub := db.Status().Scrub
		s.scrubbed = s.scrubbed || scrub.Running || !scrub.Passed.Before(m.at)
		files, _ := m.usage(m.w.dirs[i])
		_, state := m.usage(filepath.Join(m.w.dirs[i], "state"))
		_, log := m.usage(filepath.Join(m.w.dirs[i], "log"))
		s.files += files
		s.state = max(s.state, state)
		s.log = max(s.log, log)
	}
	if m.w.bucket != nil {
		for o, err := range m.w.bucket.List(m.w.ctx, "", "") {
			check(m.w.t, err)
			s.archive += o.Size
			if !strings.HasPrefix(o.Name, "timelines/") { // a claim stays as long as its timeline
				s.archiveAge = max(s.archiveAge, time.Since(o.Modified))
			}
		}
	}
	s.heap = liveHeap()
	runtime.ReadMemStats(&mem)
	m.at = time.Now()
	m.cpu = cpuTime(m.w.t)
	m.allocated = mem.TotalAlloc
	return s
}

func liveHeap() int64 {
	var mem runtime.MemStats
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its contents for one more cycle
	runtime.ReadMemStats(&mem)
	return int64(mem.HeapAlloc)
}

// usage returns the number and the size of the files below dir. A file with several links counts
// each time.
func (m *meter) usage(dir string) (files, bytes int64) {
	check(m.w.t, filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			var info fs.FileInfo
			if info, err = d.Info(); err == nil {
				files, bytes = files+1, bytes+info.Size()
			}
		}
		if name != dir && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
	return files, bytes
}
