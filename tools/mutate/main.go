// Command mutate tests the tests. It plants bugs in the production code, one at a time, and runs
// the test that should detect each of them.
//
//	go -C tools run ./mutate                # the whole table
//	go -C tools run ./mutate -run 'watch'   # bugs whose names match
//
// It does not change anything in the checkout: the patched file is
// written to a temporary directory, and used through go build -overlay. A bug counts as caught if a
// test fails with the expected message and passes without the bug. A compile error, a hang or any
// other failure does not count. The exit status is 1 if a bug was not caught, or if the table does
// not match the code.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/replkv/replkv/tools/internal/repo"
)

var (
	names  = flag.String("run", "", "pattern for the names of the mutants to run (default: all)")
	bound  = flag.Int("seeds", 60, "how many seeds of the simulation to try before a mutant counts as not caught; five times as many for the profile lifecycle")
	hints  = flag.Bool("hints", false, "begin with the seed that is known to have caught the mutant")
	clean  = flag.Bool("clean", true, "rerun each failed test without the mutation, to check that it passes")
	limit  = flag.Duration("timeout", 4*time.Minute, "time limit for one process")
	budget = flag.Duration("cpu", 0, "stop after this much CPU time, and leave the remaining mutants undecided; 0 means no limit")
	list   = flag.Bool("list", false, "print the table and exit")
	out    = flag.String("out", "", "append a line for each mutant to this file")
	keep   = flag.String("keep", "", "save the output of failing tests in this directory")
)

func main() {
	flag.Parse()
	ok, err := run()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
	}
	if err != nil || !ok {
		os.Exit(1)
	}
}

func run() (ok bool, err error) {
	pattern, err := regexp.Compile(*names)
	if err != nil {
		return false, err
	}
	var chosen []mutant
	for _, m := range mutants {
		if pattern.MatchString(m.name) {
			chosen = append(chosen, m)
		}
	}
	if *list {
		for _, m := range chosen {
			fmt.Printf("%s (%s): by %v\n", m.name, m.file, m.by)
		}
		return true, nil
	}
	root, err := repo.Root()
	if err != nil {
		return false, err
	}
	dir, err := os.MkdirTemp("", "replkv-mutate-")
	if err != nil {
		return false, err
	}
	defer os.RemoveAll(dir)
	l := &lab{root: root, dir: dir, built: map[string]string{}, passed: map[string]bool{}}
	return l.all(chosen)
}

// all tries the mutants. ok is true if every mutant that has a verdict was caught.
func (l *lab) all(chosen []mutant) (ok bool, err error) {
	ok = true
	caught, undecided := 0, 0
	for _, m := range chosen {
		v, err := l.try(&m)
		switch {
		case errors.Is(err, errBudget):
			undecided++
		case errors.Is(err, errCompile):
			fmt.Printf("%s: %v\n", m.name, err)
			ok = false
			continue
		case err != nil:
			return false, fmt.Errorf("%s: %w", m.name, err)
		case v.caught:
			caught++
		default:
			ok = false
		}
		line := fmt.Sprintf("%s: %v (CPU so far: %v)", m.name, v, l.cpu.Round(time.Second))
		fmt.Println(line)
		if *out != "" {
			if err := appendLine(*out, line); err != nil {
				return false, err
			}
		}
	}
	fmt.Printf("%d of %d mutants caught, %d not caught, %d undecided; CPU time %v\n", caught, len(chosen), len(chosen)-caught-undecided, undecided, l.cpu.Round(time.Second))
	return ok, nil
}

func appendLine(name, line string) error {
	f, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n")
	return errors.Join(err, f.Close())
}

// keepOutput saves the output of a failing test.
func keepOutput(name, printed string) error {
	if *keep == "" {
		return nil
	}
	if err := os.MkdirAll(*keep, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(*keep, strings.ReplaceAll(name, " ", "-")+".log"), []byte(printed), 0o644)
}
