package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"github.com/replkv/replkv"
)

// Follow calls use with all settings, and again after each change, until ctx is done. The settings
// are the values of a table, in JSON. Follow saves a copy in file and starts
// with that copy, so that a process has its settings even if the cluster is unreachable.
// While a value cannot be decrypted, it neither calls use nor changes the file.
//
// A process that embeds the store can do without the file, and scan its own member's data with replkv.Local. Follow only
// reads the store. If a change of a setting is refused, all mirrors keep the old value.
func Follow(ctx context.Context, db replkv.KV, file string, use func(settings map[string]string)) error {
	if saved, err := load(file); err != nil {
		slog.Warn("cannot load the saved settings", "err", err) // the cluster still has them
	} else if saved != nil {
		use(saved)
	}
	mirror, err := replkv.Table[string]{Store: db, Prefix: "config/"}.Mirror(ctx)
	if err != nil {
		return err
	}
	for {
		settings, changed, err := mirror.All()
		if errors.Is(err, replkv.ErrUndecodable) { // the error names the key
			slog.Warn("cannot decrypt a setting; keeping the last complete settings", "err", err)
			<-changed
			continue
		}
		if err != nil {
			return err
		}
		if err := save(file, settings); err != nil {
			slog.Warn("cannot save the settings", "err", err)
		}
		use(settings)
		<-changed
	}
}

// load returns nil if the file does not exist yet.
func load(file string) (settings map[string]string, err error) {
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return settings, json.Unmarshal(data, &settings)
}

// save replaces the file by renaming a new one, so that a crash leaves either the old or the new
// version.
func save(file string, settings map[string]string) error {
	data, err := json.Marshal(settings)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(file+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), file)
}
