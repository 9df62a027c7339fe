//go:build full

package upgrade

import (
	"bufio"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startProgram runs a program from testdata with the library of a commit, and returns a function
// that asks it.
func startProgram(t *testing.T, db *replkv.DB, name, commit string) func(words ...any) string {
	program := buildProgram(t, name, commit)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	srv := grpc.NewServer(replkv.ServerOptions()...)
	must(t, db.RegisterClient(srv))
	go srv.Serve(l)
	t.Cleanup(srv.Stop)

	cmd := exec.CommandContext(t.Context(), program, l.Addr().String())
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	answers := bufio.NewScanner(out)
	return func(words ...any) string {
		if fmt.Fprintln(in, words...); !answers.Scan() {
			t.Fatalf("no answer to %v", words)
		}
		return answers.Text()
	}
}

// TestIndexesBesideFormat2 shares a table between the library of v0.1.0, a program that declares
// the same index, and one that does not.
func TestIndexesBesideFormat2(t *testing.T) {
	if os.Getenv("REPLKV_UPGRADE") == "" {
		t.Skip("set REPLKV_UPGRADE=1 to run this test")
	}
	t.Parallel()
	db := replkvtest.Open(t)
	ctx := t.Context()
	seed := sweep.Seed()
	old := startProgram(t, db, "tables", format2)
	rng := rand.New(rand.NewPCG(seed, 1))
	model := map[string]string{}
	without := kv.IndexedTable[string]{Store: db, Prefix: "t/"}
	with := without
	with.Indexes = []kv.Index[string]{{Name: "x", Values: strings.Fields}}
	// oldFinds reports whether the index is ready for the earlier release.
	oldFinds := func(value string) bool {
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(key string) bool { return model[key] != value })
		var keys []string
		for e, err := range with.Find(ctx, "x", kv.Key(value)) {
			must(t, err)
			keys = append(keys, e.Key)
		}
		got := old("x find", value)
		if !slices.Equal(keys, want) || got != fmt.Sprint(want) && !strings.Contains(got, "index is not ready") {
			t.Fatalf("seed %d: the value %s has the keys %v, but this release finds %v, and the earlier one %s", seed, value, want, keys, got)
		}
		return got == fmt.Sprint(want)
	}
	must(t, with.Build(ctx))
	ready := map[bool]int{}
	for range 300 {
		key, value := fmt.Sprint("k", rng.IntN(8)), fmt.Sprint("v", rng.IntN(3))
		var err error
		answer, table := "[]", []kv.IndexedTable[string]{with, without}[rng.IntN(2)]
		switch rng.IntN(6) {
		case 0:
			answer, model[key] = old("x set", key, value), value
		case 1:
			answer = old("x delete", key)
			delete(model, key)
		case 2:
			answer = old("x build")
		case 3:
			_, err = table.Set(ctx, key, value)
			model[key] = value
		case 4:
			_, err = table.Delete(ctx, key)
			delete(model, key)
		case 5:
			err = table.Build(ctx)
		}
		if err != nil || answer != "[]" {
			t.Fatalf("seed %d: a write or Build returned %v in this release and %s in the earlier one, want nil and []",
				seed, err, answer)
		}
		ready[oldFinds(value)]++
	}
	if len(ready) != 2 {
		t.Errorf("seed %d: ready or not: %v", seed, ready)
	}

	// A record is marked after the earlier release's Build has passed it.
	w := without.BulkWriter(ctx)
	for i := range 300 {
		key := fmt.Sprintf("m%03d", i)
		model[key] = key
		must(t, w.Set(key, key))
	}
	must(t, w.Flush())
	if got := old("x build m299"); got != "paused" {
		t.Fatalf(`the earlier release's Build up to m299 answered %q, want "paused"`, got)
	}
	_, err := without.Set(ctx, "a", "late")
	must(t, err)
	model["a"] = "late"
	old("go on")
	if oldFinds("late"); with.Build(ctx) != nil || !oldFinds("late") {
		t.Error("after this release's Build, the index is not ready for the earlier one")
	}

	// A Build that finds duplicates leaves nothing in the way.
	_, err = with.Set(ctx, "b", "late")
	must(t, err)
	with.Indexes = append(with.Indexes, kv.Index[string]{Name: "unique", Unique: true, Values: strings.Fields})
	if err, got := with.Build(ctx), old("x delete b"); kv.HTTPStatus(err) != 409 || got != "[]" {
		t.Errorf("Build has returned %v, and the earlier release's write %s", err, got)
	}
}

// TestV060IndexesEmptiedTable lets this release write to a table whose index was never built. Once
// the table is empty, the first record of v0.6.0 must make the index ready.
func TestV060IndexesEmptiedTable(t *testing.T) {
	if os.Getenv("REPLKV_UPGRADE") == "" {
		t.Skip("set REPLKV_UPGRADE=1 to run this test")
	}
	t.Parallel()
	db := replkvtest.Open(t)
	ctx := t.Context()
	old := startProgram(t, db, "tables", v060)
	_, err := kv.Table[string]{Store: db, Prefix: "t/"}.Set(ctx, "a", "v")
	must(t, err)
	table := kv.IndexedTable[string]{Store: db, Prefix: "t/", Indexes: []kv.Index[string]{{Name: "x", Values: strings.Fields}}}
	_, err = table.Set(ctx, "b", "v")
	must(t, err)
	for _, step := range [][2]string{{"x delete a", "[]"}, {"x delete b", "[]"}, {"x set c v", "[]"}, {"x find v", "[c]"}} {
		if got := old(step[0]); got != step[1] {
			t.Fatalf("v0.6.0 answers %q with %s, want %s", step[0], got, step[1])
		}
	}
}
