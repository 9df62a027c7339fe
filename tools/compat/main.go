// Command compat compares the checkout with the last release. It covers the Go API of the packages
// for users, the protocols, the flags and exit codes of the commands, and the metrics.
//
//	go -C tools run ./compat
//
// It needs the history of the repository.
//
// A break is a removal or change that a program can notice. The first section of CHANGELOG.md must
// name each break, and nothing else. The names stand in backticks in the first column of a table
// with the header "| removed | use instead |", under the heading "What you must do":
//
//	replkv.Open, replkv.DB.Get       a Go name, field or method, after the name of its package
//	github.com/replkv/replkv/tuple   a package
//	replkv.v1.KV.Get                 a service, RPC, message, field, enum or value of a protocol
//	replkv member add                a subcommand, or an alias
//	replkv serve --dir, replkv -e    a flag
//	replkv exit code 3               an exit code
//	replkv_keys, replkv_keys{member} a metric, or one of its labels
//
// The name of something that is gone also covers its parts, such as the flags of a subcommand. A
// name in a protocol covers the Go names that are generated for it.
//
// A removed field of the members' protocol needs no entry if its number is now reserved.
package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/replkv/replkv/tools/internal/repo"
)

// lastRelease is the commit of v0.11.0. It is not a tag, because a clone may lack the tags.
const lastRelease = "a1a58e83"

func main() {
	if len(os.Args) > 1 {
		fmt.Fprintln(os.Stderr, "usage: go -C tools run ./compat")
		os.Exit(2)
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

func run() error {
	root, err := repo.Root()
	if err != nil {
		return err
	}
	release, err := newestRelease(root, lastRelease)
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "replkv-compat")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	released, err := checkOut(root, release, work)
	if err != nil {
		return err
	}
	names, err := announcedIn(root, released.dir)
	if err != nil {
		return err
	}
	now, err := describe(tree{dir: root, work: work})
	if err != nil {
		return err
	}
	old, err := describe(released)
	if err != nil {
		return fmt.Errorf("%s: %w", release, err)
	}
	breaks := compare(old, now)
	complaints := reconcile(breaks, names)
	for _, complaint := range complaints {
		fmt.Println(complaint)
	}
	fmt.Printf("%s: compared %s: %d breaks, %d names in the changelog\n", release, old, len(breaks), len(names))
	if len(complaints) > 0 {
		return errors.New(`the breaks differ from those in CHANGELOG.md: undo them, or correct the table "| removed | use instead |" under "What you must do" in the section of the next release`)
	}
	return nil
}

// newestRelease returns the newest release tag from commit up to HEAD, or commit if there is none.
func newestRelease(root, commit string) (string, error) {
	out, err := repo.Run(root, nil, "git", "tag", "--merged", "HEAD", "--contains", commit, "--sort=-version:refname", "--list", "v[0-9]*")
	if err != nil {
		return "", fmt.Errorf("the clone needs its full history (git fetch --unshallow): %w", err)
	}
	if tags := strings.Fields(out); len(tags) > 0 {
		return tags[0], nil
	}
	return commit, nil
}

// change is a break: a difference from the last release that a program can notice.
type change struct {
	name string // what the changelog must call it; empty if no entry can allow it
	text string
}

// compare returns the breaks from old to now.
func compare(old, now surface) []change {
	generated := generatedFromMissing(old.facts, now.facts)
	api := slices.DeleteFunc(apiBreaks(old.packages, now.packages, now.protocols.clientMethods), func(c change) bool {
		return generated[c.name]
	})
	return slices.Concat(api, missing(old.facts, now.facts), peerBreaks(old.protocols.peer, now.protocols.peer))
}

// surface is everything in one version that programs may rely on.
type surface struct {
	packages  packageSet
	facts     facts
	protocols protocols
}

func describe(t tree) (s surface, err error) {
	s.facts = facts{}
	if s.protocols, err = protoFacts(t.dir, s.facts); err != nil {
		return s, err
	}
	if s.packages, err = publicPackages(t); err != nil {
		return s, err
	}
	if err := metricFacts(t, s.facts); err != nil {
		return s, err
	}
	return s, commandFacts(t, s.facts)
}

// String counts what the surface contains, so that the log shows if a check has found nothing.
func (s surface) String() string {
	counts := map[string]int{}
	for statement := range s.facts {
		kind, _, _ := strings.Cut(statement, " ")
		counts[kind]++
	}
	out := fmt.Sprintf("package=%d peer=%d", len(s.packages), len(s.protocols.peer))
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		out += fmt.Sprintf(" %s=%d", kind, counts[kind])
	}
	return out
}
