package recipes

import (
	"context"
	"crypto/rand"
	"errors"
	"log"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"unicode/utf8"

	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/replkvtest"
)

type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestSettingsOutlastAValueOfAnotherKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := make(logLines, 10)
		defer log.SetOutput(log.Writer())
		log.SetOutput(events)
		db, file := replkvtest.Open(t), filepath.Join(t.TempDir(), "settings")
		cipher, err := encrypt.New(rand.Text() + rand.Text())
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		ended := make(chan error, 1)
		go func() {
			ended <- Follow(ctx, db, file, func(settings map[string]string) { events <- "use " + settings["colour"] })
			close(events)
		}()
		<-events
		foreign := string(cipher.Encrypt([]byte(`"green"`)))
		for _, step := range []struct{ value, event, saved string }{
			{`"red"`, "use red", "red"}, {foreign, "colour", "red"}, {`"blue"`, "use blue", "blue"}, {foreign, "colour", "blue"},
		} {
			_, err := db.Set(ctx, "config/colour", []byte(step.value))
			if err != nil {
				t.Fatal(err)
			}
			event := <-events
			if saved, err := load(file); !strings.Contains(event, step.event) || saved["colour"] != step.saved {
				t.Fatalf("got %q, want %q; the file has %v: %v", event, step.event, saved, err)
			}
		}
		stop()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
}

func TestSettingsTypedByHand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged strings.Builder
		defer log.SetOutput(log.Writer())
		log.SetOutput(&logged)
		db, file := replkvtest.Open(t), filepath.Join(t.TempDir(), "settings")
		used := make(chan map[string]string, 10)
		go Follow(t.Context(), db, file, func(settings map[string]string) { used <- settings })
		<-used
		for _, step := range []struct{ typed, want string }{
			{`"slow"`, "slow"}, {"fast", "fast"}, {"42", "42"}, {"null", "null"}, {`{"a": 1}`, `{"a": 1}`}, {`"open`, `"open`},
			{"", ""}, {"grün", "grün"}, {"gr\xfcn", "grün"}, {"\"gr\xfcn\"", "grün"},
		} {
			if _, err := db.Set(t.Context(), "config/mode", []byte(step.typed)); err != nil {
				t.Fatal(err)
			}
			if got, ok := (<-used)["mode"]; got != step.want || !ok {
				t.Errorf("after %q, the setting is %q, want %q", step.typed, got, step.want)
			}
			if warned := strings.Contains(logged.String(), "key=mode"); warned == utf8.ValidString(step.typed) {
				t.Errorf("after %q, the log has %q, want a warning only for invalid text", step.typed, logged.String())
			}
		}
	})
}
