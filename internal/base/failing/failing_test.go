package failing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var errBroken = errors.New("broken")

func newBoard() (*Board, *strings.Builder) {
	log := new(strings.Builder)
	return NewBoard(slog.New(slog.NewTextHandler(log, nil))), log
}

func TestRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, log := newBoard()
		began := time.Now()
		var tried, listed []int
		b.Retry(t.Context(), "no luck", func() error {
			second := int(time.Since(began) / time.Second)
			tried = append(tried, second)
			if slices.Equal(b.Lasting(), []Failure{{"no luck", errBroken, began}}) {
				listed = append(listed, second)
			}
			if second > 150 {
				return nil
			}
			return errBroken
		})
		if want := []int{0, 1, 2, 4, 8, 16, 32, 64, 124, 184}; !slices.Equal(tried, want) || !slices.Equal(listed, want[6:]) {
			t.Errorf("tried at %v, listed at %v", tried, listed)
		}
		if len(b.Lasting()) > 0 || strings.Count(log.String(), "level=WARN") != 3 || strings.Count(log.String(), "has ended") != 1 {
			t.Errorf("after a success: %v\n%s", b.Lasting(), log)
		}
	})
}

func TestAbandonedWorkIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := newBoard()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if b.Retry(ctx, "no luck", func() error { return errBroken }); len(b.Lasting()) != 1 {
			t.Fatalf("listed: %v", b.Lasting())
		}
		time.Sleep(forgetAfter)
		if b.Report("no luck", errBroken); len(b.Lasting()) > 0 {
			t.Errorf("a single failure is listed: %v", b.Lasting())
		}
	})
}

func TestFlappingIsQuiet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, log := newBoard()
		for range 50 {
			b.Report("no luck", errBroken)
			time.Sleep(time.Second)
			b.Report("no luck", nil)
		}
		if strings.Count(log.String(), "\n") != 2 {
			t.Errorf("logged:\n%s", log)
		}
	})
}
