package gate

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/rpc/secret"
)

// readNames reads a file of names, which commas, spaces or line ends separate. A # begins a
// comment. After an error in one line, it still returns the other names. Errors do not quote the
// file, which may be a secret by mistake.
func readNames(file string) (names []string, err error) {
	if info, err := os.Stat(input.File(file)); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", file)
	}
	text, err := input.ReadFile(file)
	number := 0
	for line := range strings.Lines(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)) {
		number++
		line, _, _ = strings.Cut(strings.ToLower(line), "#")
		for _, name := range strings.Fields(strings.ReplaceAll(line, ",", " ")) {
			name = strings.Trim(name, `"'`)
			if bad := secret.CheckName(name); bad != nil {
				err = fmt.Errorf("%s, line %d: %w", file, number, bad)
			} else {
				names = append(names, name)
			}
		}
	}
	return names, err
}

// Reread keeps the refused names up to date until ctx is done, and reports the outcome of each
// attempt. A name is admitted again only after two reads in a row have succeeded without it,
// because an editor may empty the file for a moment.
func (g *Gate) Reread(ctx context.Context, report func(error)) {
	if g.file == "" {
		return
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for previous := *g.refused.Load(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		names, err := readNames(g.file)
		if err != nil {
			names = append(names, *g.refused.Load()...)
		}
		both := slices.Compact(slices.Sorted(slices.Values(slices.Concat(names, previous))))
		g.refused.Store(&both)
		previous = names
		report(err)
	}
}
