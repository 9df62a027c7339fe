package main

import (
	"io"
	"strings"

	"github.com/spf13/cobra"
)

// changing has the commands that print after they have changed something. If only that fails, their
// exit code must not say that nothing was changed.
var changing = []string{
	"set", "add", "del", "txn", "import", "copy", "blob put", "queue retry", "queue discard", "index drop",
	"member add", "member replace", "member promote", "member rm", "member lead", "compact", "scrub", "accept", "upgrade", "bench", "debug bundle",
	"backup", "restore", "recover", "archive retire",
}

// commandName returns the words that select a command, such as "member add".
func commandName(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// receipt is the output of a command that may have changed something. Its errors are of type
// unreported.
type receipt struct{ io.Writer }

func (r receipt) Write(b []byte) (int, error) {
	n, err := r.Writer.Write(b)
	if err != nil {
		err = unreported{err}
	}
	return n, err
}

// unreported wraps the error that kept a command from printing its result.
type unreported struct{ error }

func (u unreported) Unwrap() error { return u.error }

// plain returns the writer beneath a receipt, for output that follows no change.
func plain(w io.Writer) io.Writer {
	if r, ok := w.(receipt); ok {
		return r.Writer
	}
	return w
}
