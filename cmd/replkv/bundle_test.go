package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

func TestReadLogKeepsSecretsOut(t *testing.T) {
	name := filepath.Join(t.TempDir(), "log")
	log := `Dec 17 host replkv[7]: time=2026-12-17T18:00:00Z level=INFO msg="new leader" leader=1
another program: password=secret
time=2026-12-17T18:00:01Z level=ERROR msg="store stopped" error="data is corrupt: key 736563726574"
time=2026-12-17T18:00:02Z level=ERROR msg="state: secret is out of order"
`
	if err := os.WriteFile(name, []byte(log), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := readLog(name)
	if err != nil {
		t.Fatal(err)
	}
	want := `time=2026-12-17T18:00:00Z level=INFO msg="new leader" leader=1
time=2026-12-17T18:00:01Z level=ERROR msg="store stopped" error="data is corrupt (removed)
time=2026-12-17T18:00:02Z level=ERROR msg="state: (removed)
`
	if string(got) != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestStatusKeepsKeysOut(t *testing.T) {
	s := threeMembers()
	s.Answers["1"].Error = "replkv: data is corrupt: key 736563726574"
	s.Answers["2"].Members[0].Peer = &replkvv1.PeerState{LastError: `AppendEntries to 1: data is corrupt: row "secret"`}
	b := newBundle()
	b.addStatus(s)
	text := s.Answers["1"].String() + s.Answers["2"].String()
	if strings.Contains(text, "secret") || strings.Contains(text, "7365") || !strings.Contains(text, "data is corrupt (removed)") {
		t.Error(text)
	}
	if want := "status.txt member-1.json member-2.json member-3.json"; strings.Join(b.names, " ") != want {
		t.Errorf("files %q, want %s", b.names, want)
	}
}
