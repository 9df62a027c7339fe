package shape

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"
)

// space reports the size of the files: of an empty store, with -keys keys, and in six steps during
// -duration after all keys were deleted and the history was compacted. Nothing is written
// meanwhile.
func space(r *run) {
	show := func(when string, full float64) float64 {
		state, log, ballast := diskMB(r.dir)
		figures := fmt.Sprintf("state_MB=%.2f log_MB=%.1f ballast_MB=%.1f", state, log, ballast)
		if full > 0 {
			figures += fmt.Sprintf(" state/full=%.3f", state/full)
		}
		r.print(when, figures)
		return state
	}
	show("empty", 0)
	r.fill(r.keys, uuid)
	if !r.restart() { // so that everything is in the files
		return
	}
	full := show("full", 0)
	r.remove(r.keys, uuid)
	r.check(r.leader.Set(r.ctx, "other", nil)) // the newest revision stays readable, so it must not be a deletion
	r.check(r.leader.Compact(r.ctx, r.revision()))
	for i := range time.Duration(6) {
		r.sleep(r.duration / 6)
		show(fmt.Sprint("after=", (r.duration*(i+1)/6).Round(time.Millisecond)), full)
	}
}

// diskMB returns the space that the files in dir occupy.
func diskMB(dir string) (state, log, ballast float64) {
	filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		var st syscall.Stat_t
		if err != nil || d.IsDir() || syscall.Stat(path, &st) != nil {
			return nil // it may just have been deleted
		}
		switch mb, parent := float64(st.Blocks)*512/1e6, filepath.Base(filepath.Dir(path)); {
		case parent == "log" || parent == "wal":
			log += mb
		case d.Name() == "ballast":
			ballast += mb
		default:
			state += mb
		}
		return nil
	})
	return state, log, ballast
}
