package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/replkv/replkv/internal/base/input"
)

// logFlags contains the flags for the log.
type logFlags struct {
	level, format, outputs, rotation string
	rotate                           bool
}

func (l *logFlags) define(f *flag.FlagSet) {
	f.StringVar(&l.level, "log-level", "info", "debug, info, warn or error")
	f.StringVar(&l.format, "log-format", "console", "console or json")
	f.StringVar(&l.outputs, "log-outputs", "stderr", "stderr, stdout or files, separated by commas")
	f.BoolVar(&l.rotate, "enable-log-rotation", false, "rotate the files of --log-outputs")
	f.StringVar(&l.rotation, "log-rotation-config-json", "{}", "maxsize in MB, maxage in days, maxbackups, localtime and compress")
}

// open returns the logger, and a function that closes its files. If a file cannot be opened, the
// log goes to stderr instead, so that a member is not kept from starting by its log.
func (l *logFlags) open(stdout, stderr io.Writer) (*slog.Logger, func(), error) {
	var level slog.Level
	switch name := strings.ToLower(l.level); name {
	case "":
	case "dpanic", "panic", "fatal":
		level = slog.LevelError + 1
	case "warning":
		level = slog.LevelWarn
	default:
		if err := level.UnmarshalText([]byte(name)); err != nil {
			return nil, nil, fmt.Errorf("--log-level: %w", err)
		}
	}
	var outputs fanOut
	var files []io.Closer
	toStderr := false
	for name := range strings.SplitSeq(l.outputs, ",") {
		name = input.Bare(name)
		switch name {
		case "":
		case "default", "stderr", "systemd/journal": // systemd passes stderr to its journal
			toStderr = true
		case "stdout":
			outputs = append(outputs, stdout)
		default:
			file, err := l.openFile(input.File(name))
			if err != nil {
				fmt.Fprintf(stderr, "replkv-etcd: logging to stderr instead of %s in --log-outputs: %v\n", name, err)
				toStderr = true
				continue
			}
			outputs, files = append(outputs, file), append(files, file)
		}
	}
	if toStderr || len(outputs) == 0 {
		outputs = append(outputs, stderr)
	}
	var handler slog.Handler = slog.NewTextHandler(outputs, &slog.HandlerOptions{Level: level})
	if strings.EqualFold(l.format, "json") {
		handler = slog.NewJSONHandler(outputs, &slog.HandlerOptions{Level: level})
	}
	return slog.New(handler), func() {
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			for _, f := range files {
				f.Close()
			}
		}()
		select {
		case <-closed:
		case <-time.After(time.Second): // Close waits for a write that is blocked
		}
	}, nil
}

func (l *logFlags) openFile(name string) (io.WriteCloser, error) {
	if !l.rotate || input.IsStream(name, os.Stdout, os.Stderr) { // rotation renames the file
		return os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	}
	rotating := &lumberjack.Logger{}
	if err := json.Unmarshal([]byte(l.rotation), rotating); err != nil {
		return nil, fmt.Errorf("--log-rotation-config-json: %w", err)
	}
	rotating.Filename = name
	_, err := rotating.Write(nil) // opens the file
	return rotating, err
}

// fanOut writes to all writers, even if one of them fails.
type fanOut []io.Writer

func (f fanOut) Write(b []byte) (int, error) {
	for _, w := range f {
		w.Write(b)
	}
	return len(b), nil
}
