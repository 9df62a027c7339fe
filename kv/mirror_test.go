package kv_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func TestMirrorOutlivesItsStartAndSaysWhenItStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := kv.Table[string]{Store: replkvtest.Open(t), Prefix: "t/"}
		start, cancel := context.WithCancel(t.Context())
		m, err := table.OpenMirror(start)
		if cancel(); err != nil {
			t.Fatal(err)
		}
		rev, err := table.Set(t.Context(), "k", "v")
		if err = errors.Join(err, m.Await(t.Context(), rev)); err != nil {
			t.Fatal(err)
		}
		m.Close()
		if e, err := m.Get("k"); e.Value != "v" || !errors.Is(err, context.Canceled) {
			t.Errorf(`Get(k) on a closed mirror = %v, %v, want "v" and context.Canceled`, e, err)
		}
		if _, err := m.Get("other"); !errors.Is(err, context.Canceled) || errors.Is(err, kv.ErrNotFound) {
			t.Errorf("Get of a missing key on a closed mirror returned %v, want context.Canceled and not ErrNotFound",
				err)
		}
	})
}

func TestMirrorWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		table := kv.Table[string]{Store: c.DB(0), Prefix: "t/"}
		m, err := table.Mirror(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		age := func() time.Duration {
			_, at := m.AsOf()
			return time.Since(at)
		}
		if time.Sleep(5 * time.Second); age() > time.Second {
			t.Errorf("an idle copy is %v old", age())
		}
		c.Partition([]int{0}, []int{1, 2})
		start, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := table.OpenMirror(start); !errors.Is(err, context.DeadlineExceeded) || age() < 5*time.Second {
			t.Errorf("a start has returned %v, and the copy is %v old", err, age())
		}
	})
}

func TestMirrorStaysCurrentAtMaxWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 1, replkvtest.WithConfig(func(_ int, cfg *replkv.Config) { cfg.MaxWatches = 1 }))
		table := kv.Table[string]{Store: c.DB(0), Prefix: "t/"}
		_, err := table.Mirror(t.Context())
		must(t, err)
		synctest.Wait()
		m, err := table.Mirror(t.Context())
		must(t, err)
		rev, err := table.Set(t.Context(), "k", "v")
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		must(t, m.Await(ctx, rev))
		if e, err := m.Get("k"); e.Value != "v" {
			t.Errorf(`Get(k) on a mirror beyond MaxWatches = %v, %v, want "v"`, e, err)
		}
	})
}

func TestMirrorReportsEachUndecodableValue(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		for key, value := range map[string]string{"good": `"safe"`, "mode": "safe", "size": "7"} {
			_, err := s.Set(t.Context(), "config/"+key, []byte(value))
			must(t, err)
		}
		mirror, err := kv.Table[string]{Store: s, Prefix: "config/"}.Mirror(t.Context())
		must(t, err)
		all, _, err := mirror.All()
		if len(all) != 1 || !errors.Is(err, kv.ErrUndecodable) || !strings.Contains(err.Error(), `"mode"`) || !strings.Contains(err.Error(), `"size"`) {
			t.Errorf("All returns %v and %v", all, err)
		}
	})
}
