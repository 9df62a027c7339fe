package asynclog

import (
	"bytes"
	"fmt"
	"io"
)

// Writer is like Logger, for what a server prints beside its log.
type Writer struct {
	to    io.Writer
	queue queue
}

// NewWriter returns a Writer that writes to w.
func NewWriter(w io.Writer) *Writer {
	return &Writer{w, queue{report: func(dropped int) { fmt.Fprintln(w, dropped, droppedText) }}}
}

// Write never fails.
func (w *Writer) Write(line []byte) (int, error) {
	line = bytes.Clone(line)
	w.queue.add(func() { w.to.Write(line) })
	return len(line), nil
}

// Flush is like the function Flush.
func (w *Writer) Flush() { w.queue.flush() }
