package main

import (
	"fmt"
	"time"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/upkeep/health"
)

// archiveText describes the archive in the output of the status command.
func archiveText(a *health.ArchiveReport, now time.Time) string {
	text := "has no verified base yet"
	if a.BaseTime != nil {
		text = fmt.Sprintf("lags %.1fs, restores up to revision %d, newest verified base at revision %d from %s ago",
			a.LagSeconds, a.Revision, a.BaseRevision, input.FormatShort(max(0, now.Sub(*a.BaseTime))))
	}
	if a.Gaps > 0 {
		text += fmt.Sprintf("; %d new gaps, see: replkv archive ls", a.Gaps)
	}
	if a.Error != "" {
		text += "; " + escaped(a.Error)
	}
	return text
}
