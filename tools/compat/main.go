// Command compat checks that the checkout still has everything that earlier releases had: the Go
// API of all public packages, the protocols, the flags and exit codes of the commands, and the
// metrics.
//
//	go -C tools run ./compat            # compare with the first stable commits and the newest tag
//	go -C tools run ./compat COMMIT...  # compare with these
//
// It needs the history of the repository.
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

// stable lists releases whose programs must work unchanged, by commit, because a clone may lack the
// tags.
var stable = []string{"6bd86ab", "6b3ae34", "aab66e0c", "8211dc88", "20f6b8bd", "36e8d115", "44441d6e", "4cd1613c", "595b029b", "000b7b97"}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
		os.Exit(1)
	}
}

func run(releases []string) error {
	root, err := repo.Root()
	if err != nil {
		return err
	}
	if len(releases) == 0 {
		tags, err := repo.Run(root, nil, "git", "tag", "--merged", "HEAD", "--sort=-version:refname", "--list", "v[0-9]*")
		if err != nil {
			return err
		}
		newest := strings.Fields(tags)
		releases = slices.Concat(stable, newest[:min(1, len(newest))])
	}
	work, err := os.MkdirTemp("", "replkv-compat")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	now, err := describe(tree{dir: root, work: work})
	if err != nil {
		return err
	}
	broken := false
	for _, release := range releases {
		t, err := checkOut(root, release, work)
		if err != nil {
			return err
		}
		old, err := describe(t)
		if err != nil {
			return fmt.Errorf("%s: %w", release, err)
		}
		breaks := append(apiBreaks(old.packages, now.packages, now.clientMethods), missing(old.facts, now.facts)...)
		for _, b := range breaks {
			fmt.Printf("%s: %s\n", release, b)
		}
		fmt.Printf("%s: compared %s: %d incompatible\n", release, old, len(breaks))
		broken = broken || len(breaks) > 0
	}
	if broken {
		return errors.New("programs written against a release would break: add and deprecate, never remove or change")
	}
	return nil
}

// facts is a set of statements that programs may rely on, such as "flag replkv get --local". The
// first word is the kind of statement.
type facts map[string]bool

func (f facts) add(format string, args ...any) { f[fmt.Sprintf(format, args...)] = true }

// missing returns the facts that no longer hold.
func missing(old, now facts) (out []string) {
	for _, fact := range slices.Sorted(maps.Keys(old)) {
		if !now[fact] {
			out = append(out, "removed or changed: "+fact)
		}
	}
	return out
}

// surface is everything in one version that programs may rely on.
type surface struct {
	packages      packageSet
	facts         facts
	clientMethods map[string]bool // see protoFacts
}

func describe(t tree) (s surface, err error) {
	s.facts = facts{}
	if s.clientMethods, err = protoFacts(t.dir, s.facts); err != nil {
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
	for fact := range s.facts {
		kind, _, _ := strings.Cut(fact, " ")
		counts[kind]++
	}
	out := fmt.Sprintf("package=%d", len(s.packages))
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		out += fmt.Sprintf(" %s=%d", kind, counts[kind])
	}
	return out
}
