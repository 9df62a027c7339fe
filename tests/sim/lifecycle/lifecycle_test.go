package lifecycle

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
)

// TestSituationsNameTheManual checks that each situation that may need a person has a section in the manual.
func TestSituationsNameTheManual(t *testing.T) {
	punctuation := regexp.MustCompile(`[^a-z0-9 -]`)
	for _, one := range situations() {
		page, anchor, _ := strings.Cut(one.page, "#")
		text, err := os.ReadFile("../../../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.ContainsFunc(strings.Split(string(text), "\n"), func(line string) bool {
			heading := strings.TrimSpace(punctuation.ReplaceAllString(strings.ToLower(line), ""))
			return strings.HasPrefix(line, "#") && strings.ReplaceAll(heading, " ", "-") == anchor
		}) {
			t.Errorf("%s: docs/%s has no section %q", one.name, page, anchor)
		}
	}
}

func TestShrinkKeepsWhatTheFailureNeeds(t *testing.T) {
	p := NewPlan(0)
	deploy := slices.IndexFunc(p.steps, func(s step) bool { return s.kind == firstDeploy })
	cause, last := deploy+2, deploy+5
	var shortest []int
	p.Shrink(&Failure{Step: last}, func(steps []int) bool {
		fails := slices.Contains(steps, cause) && slices.Contains(steps, last)
		if fails {
			shortest = steps
		}
		return fails
	})
	if want := []int{deploy, cause, last}; !slices.Equal(shortest, want) {
		t.Errorf("got the steps %v, want %v", shortest, want)
	}
}

// TestCompare gives the judge histories that must fail. Each begins with two writes to one register, which the data has.
func TestCompare(t *testing.T) {
	type history struct {
		writes []write
		items  []replkv.Item
	}
	const register = registerPrefix + "0"
	for kind, harm := range map[string]func(*history){
		"": func(*history) {},
		"a write is lost although it was promised": func(h *history) {
			h.writes[1].archived = "it was promised"
			h.items = []replkv.Item{h.items[0], {Key: register, Value: []byte("a")}}
		},
		"a write is lost although a later one is kept": func(h *history) { h.items = h.items[1:] },
		"a refused write has taken effect":             func(h *history) { h.writes[1].refused = true },
		"a lost write is back":                         func(h *history) { h.writes[1].gone = true },
		"a write has taken effect twice":               func(h *history) { h.items[1].CreateRevision-- },
		"a write has changed its revision":             func(h *history) { h.writes[1].revision++ },
		"a key was never written":                      func(h *history) { h.items = append(h.items, replkv.Item{Key: "c"}) },
		"the data differs from the model":              func(h *history) { h.items[2].Value = []byte("a") },
	} {
		var h history
		for i, key := range []string{"a", "b"} {
			revision := replkv.Revision(10 + i)
			h.writes = append(h.writes, write{
				key:      key,
				register: register,
				value:    key,
				began:    time.Now(),
				revision: revision,
				lineage:  lineage{1},
			})
			h.items = append(h.items, replkv.Item{
				Key:            key,
				CreateRevision: revision,
				ModRevision:    revision,
			})
		}
		h.items = append(h.items, replkv.Item{Key: register, Value: []byte("b")})
		harm(&h)
		needed := slices.DeleteFunc(slices.Clone(h.writes), func(w write) bool { return !isArchived(&w) })
		if _, got := compare(h.writes, h.items, needed); got == nil && kind != "" || got != nil && got.Kind != kind {
			t.Errorf("got %+v, want %q", got, kind)
		}
	}
}
