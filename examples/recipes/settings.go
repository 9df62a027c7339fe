package recipes

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"unicode/utf8"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/encrypt"
)

// Follow calls use with all settings, and again after each change, until ctx is done. The settings
// are the values of a table, as plain text or as JSON strings. Follow saves a copy in file and starts
// with that copy, so that a process has its settings even if the cluster is unreachable.
// If a value is not text, Follow logs that, and the setting keeps its last value.
// While a value cannot be decrypted, it neither calls use nor changes the file.
//
// A process that embeds the store can do without the file, and scan its own member's data with replkv.Local. Follow only
// reads the store. If a change of a setting is refused, all mirrors keep the old value.
func Follow(ctx context.Context, db replkv.KV, file string, use func(settings map[string]string)) error {
	last, err := load(file)
	if err != nil {
		slog.Warn("cannot load the saved settings", "err", err) // the cluster still has them
	} else if last != nil {
		use(maps.Clone(last))
	}
	mirror, err := replkv.Table[string]{Store: db, Prefix: "config/", Codec: text{}}.Mirror(ctx)
	if err != nil {
		return err
	}
	for {
		settings, changed, err := mirror.All()
		if errors.Is(err, replkv.ErrUndecodable) { // the error names the keys
			slog.Warn("cannot read a setting; keeping the last complete settings", "err", err)
			<-changed
			continue
		}
		if err != nil {
			return err
		}
		keepText(settings, last)
		last = maps.Clone(settings)
		if err := save(file, settings); err != nil {
			slog.Warn("cannot save the settings", "err", err)
		}
		use(settings)
		<-changed
	}
}

// keepText replaces each setting that is not text with its last value, or removes it if it has none.
func keepText(settings, last map[string]string) {
	for key, value := range settings {
		if utf8.ValidString(value) {
			continue
		}
		slog.Warn("a setting is not text in UTF-8; keeping its last value", "key", key)
		delete(settings, key)
		if old, ok := last[key]; ok {
			settings[key] = old
		}
	}
}

// text is a codec for strings. It takes a value as it is, such as that of "replkv set config/mode fast", unless
// the value is a JSON string, which a Table with the default codec writes.
type text struct{}

func (text) Marshal(v any) ([]byte, error) { return json.Marshal(v) }

func (text) Unmarshal(data []byte, v any) error {
	if encrypt.IsEncrypted(data) {
		return errors.New("this codec has no key")
	}
	var decoded any
	if json.Unmarshal(data, &decoded) == nil && utf8.Valid(data) {
		if s, ok := decoded.(string); ok {
			data = []byte(s)
		}
	}
	*v.(*string) = string(data)
	return nil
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
