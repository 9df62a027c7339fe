package main

import (
	"context"
	"fmt"

	"github.com/replkv/replkv/internal/inventory"
)

// search finds queues or indexes. That can take long, so a terminal shows the names found so far.
func (a *app) search(ctx context.Context, db *cluster, s inventory.Search) (inventory.Result, error) {
	shown := a.progress("searching", 0)
	defer shown.done()
	s.Progress = func(names []string) { shown.show(func() string { return foundSoFar(names) }) }
	return s.Run(ctx, db.Client)
}

// foundSoFar returns a text that fits on one line, because the next text must overwrite it.
func foundSoFar(names []string) string {
	const width = 64
	text := fmt.Sprint(len(names), " found so far")
	separator := ": "
	for _, name := range names {
		longer := text + separator + line(name)
		if len(longer) > width {
			return text + " ..."
		}
		text, separator = longer, ", "
	}
	return text
}
