package main

import (
	"strings"
	"testing"
)

func TestUpgradeCommand(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	s.endpoints = s.serve("--addr 127.0.0.1:0").addr
	s.run(0, "upgrade", "the cluster has format 6")
	s.run(0, "upgrade -o json", `{"format":6}`)
	s.run(0, "status", "format 6")
}

func TestStatusDuringUpgrade(t *testing.T) {
	s := threeMembers()
	want := func(texts ...string) {
		t.Helper()
		var out strings.Builder
		if err := s.report().print(&out, false); err != nil {
			t.Fatal(err)
		}
		for _, text := range append(texts, "HEALTHY") {
			if !strings.Contains(out.String(), text) {
				t.Errorf("no %q in\n%s", text, out.String())
			}
		}
	}
	want("next: nothing")
	s.Answers["2"].Format, s.Answers["2"].NewestFormat = 1, 2
	want("   format 1\n", "v1.2.3 (knows format 2)", "next: restart 1 and 3 with the new release")
	for _, res := range s.Answers {
		res.Format, res.NewestFormat = 1, 2
	}
	want("run: replkv upgrade")
	s.Answers["2"].Format = 2
	want("   format 2\n", "next: nothing")
}
