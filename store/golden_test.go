package store

import (
	"bytes"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/internal/command"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/internal/engine"
	"github.com/replkv/replkv/store/internal/index"
	"github.com/replkv/replkv/store/internal/row"
)

var update = flag.Bool("update", false, "write the golden files")

// golden compares the current encoding with a recorded one, which must remain readable.
type golden struct{ strings.Builder }

func (g *golden) add(name string, b []byte) {
	fmt.Fprintf(g, "%s\n\t%s\n", name, hex.EncodeToString(b))
}

func (g *golden) check(t *testing.T, file string) {
	t.Helper()
	path := filepath.Join("testdata", file+".golden")
	if *update {
		if err := os.WriteFile(path, []byte(g.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if g.String() != string(want) {
		t.Errorf("the format of %s has changed: got\n%swant\n%s", file, g.String(), want)
	}
}

func TestGoldenKeys(t *testing.T) {
	var g golden
	g.add("state", row.StateKey)
	g.add("config", row.ConfigKey)
	g.add("indexed", row.IndexedKey)
	g.add("session", row.SessionKey(goldenSession))
	g.add("result of seq 300", row.ResultKey(goldenSession, 300))
	g.add("lease 77", row.LeaseKey(77))
	g.add("key of lease 77", row.HeldKey(77, "k\x00"))
	g.add("member n1", row.MemberKey("n1"))
	g.add("time of revision 300", row.NumberKey(row.SpaceTime, 300))
	g.add("deleted by revision 300", row.DeletedKey(300, "k\x00"))
	g.add("segment from revision 300 on", row.NumberKey(row.SpaceSegment, 300))
	g.add("newest version", row.AppendUserKey(nil, "k\x00"))
	g.add("change of revision 300", row.AppendChangeKey(nil, 300, "k\x00"))
	g.check(t, "keys")
}

// goldenVersions returns versions with all combinations of flags.
func goldenVersions() []row.Version {
	out := []row.Version{{Mod: 1, Create: 1, Number: 1, Height: 1}}
	for flags := range byte(row.VersionFlags + 1) {
		v := row.Version{Mod: 1 << 33, Prev: 1<<33 - 300, Create: 200, Number: 3, Height: 2, Marks: []row.Mark{{Rev: 1<<33 - 400, Height: 2}, {Rev: 1<<33 - 401, Height: 3}}}
		if flags&row.VersionDeleted != 0 {
			v.Create, v.Number = 0, 0
		}
		if flags&row.VersionSub != 0 {
			v.Sub = 300
		}
		if flags&row.VersionLease != 0 {
			v.Lease = 1 << 40
		}
		out = append(out, v)
	}
	return out
}

func TestGoldenVersions(t *testing.T) {
	var g golden
	for _, v := range goldenVersions() {
		b := v.Append(nil)
		g.add(strings.ToLower(fmt.Sprintf("%+v", v)), b)
		back, rest, err := row.DecodeVersion(append(b, "value"...), v.Mod)
		if err != nil || string(rest) != "value" || !reflect.DeepEqual(back, v) {
			t.Errorf("%+v came back as %+v, %q, %v", v, back, rest, err)
		}
	}
	g.add("segment", index.SegmentRowForTest(5, 2, 1000, true))
	g.check(t, "versions")
}

func goldenLayout() *row.Layout {
	return &row.Layout{Runs: []row.Run{{ID: 7, First: 1, Next: 300}, {ID: 5, First: 400, Next: 1 << 33}}, LastID: 300,
		Merge: row.Run{ID: 300, First: 1, Next: 1 << 33}, Merged: "k\x00"}
}

func TestGoldenRuns(t *testing.T) {
	var g golden
	g.add("key of the layout", row.LayoutKey)
	g.add("key of the merge", row.MergeKey)
	g.add("change in run 300", row.RunID(300).AppendKey(nil, []byte("k\x00")))
	g.add("sample of run 300", row.RunID(300).SampleKey([]byte("k\x00")))
	l := goldenLayout()
	g.add("layout", l.Append(nil))
	if back, err := row.DecodeLayout(l.Append(nil)); err != nil || !reflect.DeepEqual(back, l) {
		t.Errorf("the layout came back as %+v, %v", back, err)
	}
	g.check(t, "runs")
}

var goldenSession = command.SessionID{0xa0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}

func goldenState() State {
	s := State{Index: 1 << 20, Term: 300, CommandTerm: 299, Revision: 1 << 33, Compacted: 128, TimeMillis: 1_700_000_000_000, ConfigIndex: 7}
	for i := range s.Chain {
		s.Chain[i] = byte(i)
	}
	return s
}

func TestGoldenRows(t *testing.T) {
	var g golden
	s := goldenState()
	g.add("state", s.append(nil))
	if back, err := decodeState(s.append(nil)); err != nil || back != s {
		t.Errorf("state came back as %+v, %v", back, err)
	}
	for _, s := range []session{{member: "n1", lowWater: 300, opened: 1_690_000_000_000, used: use{1_700_000_000_000, 1 << 20, 3},
		results: []keptResult{{302, 500}, {301, 0}}}, {}} {
		b := s.append(nil)
		g.add(fmt.Sprintf("session of %q", s.member), b)
		if back, err := decodeSession(b); err != nil || !bytes.Equal(back.append(nil), b) || back.member != s.member {
			t.Errorf("session came back as %+v, %v", back, err)
		}
	}
	for _, l := range []Lease{{Generation: 300, TTL: time.Minute, Remaining: 20 * time.Second, Keys: 2, KeyBytes: 300}, {}, {Generation: 300, TTL: time.Hour, Keys: 1, KeyBytes: 3, Own: true}} {
		g.add(fmt.Sprintf("lease of %v", l.TTL), l.append(nil))
		if back, err := decodeLease(l.append(nil)); err != nil || back != l {
			t.Errorf("lease came back as %+v, %v", back, err)
		}
	}
	g.check(t, "rows")
}

func goldenHeader() *streamHeader {
	h := &streamHeader{StreamInfo: StreamInfo{State: goldenState(), Config: []byte("configuration")}, format: uint64(engine.FormatVersion),
		files: []fileInfo{{name: "000004.sst", size: 1 << 20}, {name: "MANIFEST-000001", size: 300}, {name: "empty"}}}
	copy(h.Cluster[:], "cluster-0123456789")
	return h
}

func TestGoldenStreamHeader(t *testing.T) {
	var g golden
	b := goldenHeader().append(nil)
	g.add("three files", b)
	back, err := readStreamHeader(bytes.NewReader(b))
	if err != nil || !bytes.Equal(back.append(nil), b) {
		t.Errorf("came back as %+v, %v", back, err)
	}
	g.check(t, "stream")
}

// TestGoldenStore applies a fixed log and compares all rows in Pebble with the recorded ones. The
// layout, the revisions and the hash of effects must be the same on all members, whatever version
// they run.
func TestGoldenStore(t *testing.T) {
	s := openMem(t, vfs.NewMem())
	s.janitor.stop() // so that no history is removed
	k, l := []byte("k"), []byte("l\x00")
	session := encodeBatch(command.NoSession, 0, 0, &command.Op{Kind: command.OpenSession, Session: goldenSession, Member: []byte("n1"), Ordinal: 1, Since: 1, Starts: testStarts},
		&command.Op{Kind: command.Epoch, Member: []byte("n1")})
	entries := []Entry{
		{Index: 1, Term: 1, Kind: Configuration, Data: []byte("configuration"), Refs: []Ref{{ID: "n1", Voter: true}}},
		encodeEntry(2, session),
		encodeEntry(3, encodeBatch(goldenSession, 1, 0, &command.Op{Kind: command.Set, Key: k, Value: []byte("1")},
			&command.Op{Kind: command.Set, Key: k, Value: []byte("2"), Conditional: true, IfRevision: 2})),
		encodeEntry(4, encodeBatch(goldenSession, 3, 1, &command.Op{Kind: command.Set, Key: l, Conditional: true},
			&command.Op{Kind: command.Grant, Lease: 77, TTL: 1500},
			&command.Op{Kind: command.Set, Key: []byte("m"), Value: []byte("leased"), Lease: 77})),
		encodeEntry(5, encodeBatch(goldenSession, 2, 1, &command.Op{Kind: command.DeleteRange, Key: k, Open: true, ReturnPrev: true})),
		encodeEntry(6, encodeBatch(goldenSession, 4, 2, &command.Op{Kind: command.Set, Key: k, Value: []byte("again")},
			&command.Op{Kind: command.Compact, Revision: 3})),
		encodeEntry(7, encodeBatch(goldenSession, 5, 2, &command.Op{Kind: command.Grant, Lease: 78, TTL: 60_000},
			&command.Op{Kind: command.Set, Key: []byte("n"), Lease: 78}, &command.Op{Kind: command.Set, Key: []byte("o"), Lease: 78},
			&command.Op{Kind: command.Set, Key: l, Lease: 77}, &command.Op{Kind: command.Revoke, Lease: 77})),
		encodeEntry(8, encodeBatch(command.NoSession, 0, 0, &command.Op{Kind: command.Renew, Lease: 78, TTL: 30_000, Term: 1, Generation: 7})),
	}
	if _, err := s.Apply(entries); err != nil {
		t.Fatal(err)
	}
	var g golden
	e, err := s.acquire()
	if err != nil {
		t.Fatal(err)
	}
	defer e.Release()
	if err := e.index.Write(); err != nil {
		t.Fatal(err)
	}
	it, err := e.DB.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		g.add(hex.EncodeToString(it.Key()), it.Value())
	}
	if err := it.Close(); err != nil {
		t.Fatal(err)
	}
	sum, n, err := s.HashAt(s.State().Revision)
	if err != nil || n != 3 {
		t.Fatal(n, err)
	}
	g.add("hash of the newest revision", sum[:])
	g.check(t, "store")
}

// TestNewerVersions checks that data in a newer format is not reported as damaged.
func TestNewerVersions(t *testing.T) {
	st := goldenState()
	h := goldenHeader()
	h.format++
	body := func(b []byte) []byte { return b[12 : len(b)-4] }
	newer := func(b []byte) []byte { b = bytes.Clone(b); b[0]++; return b }
	errs := map[string]error{}
	_, _, errs["version"] = row.DecodeVersion([]byte{row.VersionFlags + 1, 0, 0, 0, 0}, 1)
	_, errs["segment"] = index.RecodeSegmentForTest(1, newer(index.SegmentRowForTest(0, 0, 0, false))[:1])
	_, errs["state"] = decodeState(newer(st.append(nil)))
	_, errs["session"] = decodeSession(newer((&session{}).append(nil)))
	_, errs["lease"] = decodeLease(newer((&Lease{Own: true}).append(nil)))
	newest := goldenHeader()
	newest.from = newOrigin()
	_, errs["stream"] = decodeStreamHeader(newer(body(newest.append(nil))))
	_, errs["engine"] = decodeStreamHeader(body(h.append(nil)))
	for name, err := range errs {
		if !errors.Is(err, kv.ErrFormatTooNew) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
