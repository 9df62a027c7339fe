// Command fuzz runs each fuzz target in the module for a while:
//
//	go -C tools run ./fuzz -each 5s
//	go -C tools run ./fuzz -each 1m -most 0 -keep 8 # adds inputs to testdata
//
// It finds the targets on its own, by looking for func Fuzz... in _test.go files. If a target
// fails, the failing input is written to testdata/fuzz in its package, as with go test, and the
// exit status is 1.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/replkv/replkv/tools/internal/repo"
)

func main() {
	var f fuzzer
	flag.DurationVar(&f.each, "each", 5*time.Second, "how long to fuzz each target")
	flag.DurationVar(&f.most, "most", 2*time.Minute, "time limit for all targets together, not counting compilation; 0 means no limit")
	flag.StringVar(&f.only, "run", "", "only targets whose directory/name matches this regular expression")
	flag.IntVar(&f.keep, "keep", 0, "copy inputs that reached new code to testdata/fuzz until each target has this many")
	flag.IntVar(&f.atOnce, "procs", runtime.GOMAXPROCS(0), "how many targets to run at the same time")
	flag.Parse()
	if err := f.run(); err != nil {
		fmt.Fprintln(os.Stderr, "fuzz:", err)
		os.Exit(1)
	}
}

type fuzzer struct {
	each, most time.Duration
	only       string
	atOnce     int
	keep       int
	work       string // directory for test binaries and interesting inputs
}

// target is a fuzz target and the directory of its package.
type target struct{ dir, name string }

var declaration = regexp.MustCompile(`(?m)^func (Fuzz\w+)\(`)

// targets finds the fuzz targets below root, except for those in nested modules.
func targets(root string) (found []target, err error) {
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != root:
			if _, err := os.Stat(filepath.Join(path, "go.mod")); err == nil || d.Name() == ".git" {
				return fs.SkipDir
			}
			return nil
		case !strings.HasSuffix(path, "_test.go"):
			return nil
		}
		b, err := os.ReadFile(path)
		for _, m := range declaration.FindAllSubmatch(b, -1) {
			found = append(found, target{filepath.Dir(path), string(m[1])})
		}
		return err
	})
	return found, err
}

func (f *fuzzer) run() error {
	want, err := regexp.Compile(f.only)
	if err != nil {
		return err
	}
	root, err := repo.Root()
	if err != nil {
		return err
	}
	if err := os.Chdir(root); err != nil {
		return err
	}
	all, err := targets(".")
	if err != nil {
		return err
	}
	chosen := slices.DeleteFunc(all, func(t target) bool { return !want.MatchString(t.dir + "/" + t.name) })
	if len(chosen) == 0 {
		return errors.New("no target matches the expression in -run")
	}
	if rounds := (len(chosen) + f.atOnce - 1) / f.atOnce; f.most > 0 {
		f.each = min(f.each, f.most/time.Duration(rounds))
	}
	if f.work, err = os.MkdirTemp("", "replkv-fuzz-"); err != nil {
		return err
	}
	defer os.RemoveAll(f.work)
	compiled, err := f.compileAll(chosen)
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	var failed atomic.Int32
	turn := make(chan struct{}, f.atOnce)
	for i, t := range chosen {
		turn <- struct{}{}
		wg.Go(func() {
			defer func() { <-turn }()
			inputs, out, err := f.fuzz(compiled[i], t)
			result := "ok"
			if err != nil {
				failed.Add(1)
				result = fmt.Sprintf("FAILED: %v\n%s", err, out)
			} else if err := f.keepInputs(t); err != nil {
				failed.Add(1)
				result = fmt.Sprintf("FAILED to keep inputs: %v", err)
			}
			fmt.Printf("%-20s %-18s %10s inputs  %s\n", t.dir, t.name, inputs, result)
		})
	}
	wg.Wait()
	if n := failed.Load(); n > 0 {
		return fmt.Errorf("%d of %d targets failed", n, len(chosen))
	}
	return nil
}

// compileAll returns the test binary for each target.
func (f *fuzzer) compileAll(targets []target) (binaries []string, err error) {
	of := map[string]string{} // directory -> binary
	for _, t := range targets {
		if of[t.dir] == "" {
			if of[t.dir], err = f.compile(t.dir, len(of)); err != nil {
				return nil, err
			}
		}
		binaries = append(binaries, of[t.dir])
	}
	return binaries, nil
}

// compile builds a package's test binary, including the coverage counters that the fuzzer needs.
func (f *fuzzer) compile(dir string, i int) (binary string, err error) {
	binary = filepath.Join(f.work, fmt.Sprintf("%d.test", i))
	out, err := exec.Command("go", "test", "-c", "-fuzz", ".", "-o", binary, "./"+filepath.ToSlash(dir)).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", dir, err, out)
	}
	return binary, nil
}

var progress = regexp.MustCompile(`execs: (\d+)`)

// overtime matches the output of a target that found nothing, but was reported as failed. Go's
// coordinator sometimes treats the end of -test.fuzztime as a failure (go.dev/issue/75804).
var overtime = regexp.MustCompile(`(?s)^(fuzz: [^\n]*\n)*--- FAIL: \w+ \([0-9.]+s\)\n\s*context deadline exceeded\nFAIL\n$`)

// fuzz runs a target, and returns how many inputs were tried.
func (f *fuzzer) fuzz(binary string, t target) (inputs string, out []byte, err error) {
	// By default, Go spends up to a minute on minimizing each new input. A slow target would do
	// nothing else.
	cmd := exec.Command(binary, "-test.run", "^$", "-test.fuzz", "^"+t.name+"$", "-test.fuzztime", f.each.String(), "-test.fuzzminimizetime", "50x",
		"-test.parallel", "1", "-test.fuzzcachedir", f.inputs(t), "-test.timeout", (f.each + 5*time.Minute).String())
	cmd.Dir = t.dir
	out, err = cmd.CombinedOutput()
	if overtime.Match(out) {
		err = nil
	}
	if m := progress.FindAllSubmatch(out, -1); len(m) > 0 {
		inputs = string(m[len(m)-1][1])
	}
	return inputs, out, err
}

// inputs returns the directory for the inputs that have reached new code in a target.
func (f *fuzzer) inputs(t target) string {
	return filepath.Join(f.work, "inputs", strings.ReplaceAll(t.dir, string(filepath.Separator), "-"))
}

// maxKept is the maximum size, in bytes, of an input that is kept.
const maxKept = 4 << 10

// keepInputs copies some of the new inputs to testdata. It picks them at regular intervals from the
// entire search, because early inputs are simple, while later ones reach deeper into the code.
func (f *fuzzer) keepInputs(t target) error {
	to := filepath.Join(t.dir, "testdata", "fuzz", t.name)
	there, err := os.ReadDir(to)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	want := f.keep - len(there)
	if want <= 0 {
		return nil
	}
	found, err := found(filepath.Join(f.inputs(t), t.name))
	if err != nil || len(found) == 0 {
		return err
	}
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	for i := range min(want, len(found)) {
		name := found[i*len(found)/min(want, len(found))]
		b, err := os.ReadFile(name)
		if err == nil {
			err = os.WriteFile(filepath.Join(to, filepath.Base(name)), b, 0o644)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// found lists the small files in a directory, oldest first. If the directory does not exist, the
// list is empty.
func found(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	at := map[string]time.Time{}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			return nil, err
		}
		if name := filepath.Join(dir, e.Name()); info.Size() <= maxKept {
			names = append(names, name)
			at[name] = info.ModTime()
		}
	}
	slices.SortFunc(names, func(a, b string) int { return at[a].Compare(at[b]) })
	return names, err
}
