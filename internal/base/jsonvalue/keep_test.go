package jsonvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"
)

// changed decodes stored as a T, changes it, and returns what a table would store.
func changed[T any](t *testing.T, stored string, change func(*T)) []byte {
	t.Helper()
	var v T
	if err := json.Unmarshal([]byte(stored), &v); err != nil {
		t.Fatal(err)
	}
	change(&v)
	raw, err := Marshal(v, reflect.TypeFor[T]())
	if err != nil {
		t.Fatal(err)
	}
	return Keep([]byte(stored), raw, reflect.TypeFor[T]())
}

// wantKept ignores the order of members.
func wantKept[T any](t *testing.T, stored string, change func(*T), want string) {
	t.Helper()
	normal := func(raw []byte) (v any) {
		d := json.NewDecoder(bytes.NewReader(raw))
		d.UseNumber()
		if err := d.Decode(&v); err != nil {
			t.Fatalf("%s: %v", raw, err)
		}
		return v
	}
	if got := changed(t, stored, change); !reflect.DeepEqual(normal(got), normal([]byte(want))) {
		t.Errorf("%s has become\n%s, want\n%s", stored, got, want)
	}
}

type size struct {
	Width int `json:"width,omitempty"`
}

type shelf struct {
	Account
	Inner  size            `json:",omitzero"`
	Cover  *size           `json:",omitempty"`
	Boxes  map[int]size    `json:",omitempty"`
	Note   any             `json:",omitempty"`
	Raw    json.RawMessage `json:",omitempty"`
	Own    lenient[int]    `json:",omitzero"`
	Below  *shelf          `json:",omitempty"`
	Secret string          `json:"-"`
}

func TestKeepsMembersAtEachLevel(t *testing.T) {
	wantKept(t, `{"ID":"a","serial":98765432109876543210,"a\"}{":[{":":1}]}`,
		func(s *shelf) { s.ID = "b" },
		`{"ID":"b","serial":98765432109876543210,"a\"}{":[{":":1}]}`)
	wantKept(t, `{"ID":"{\\","Cover":{"depth":1},"Boxes":{"1":{"depth":2}},"Below":{"ID":"","Inner":{"depth":3}}}`,
		func(s **shelf) { (*s).Cover.Width = 7 },
		`{"ID":"{\\","Cover":{"width":7,"depth":1},"Boxes":{"1":{"depth":2}},"Below":{"ID":"","Inner":{"depth":3}}}`)
	wantKept(t, `{"ID":"","INNER":{"WIDTH":1,"depth":2}}`,
		func(s *shelf) { s.Inner.Width = 0 },
		`{"ID":"","Inner":{"depth":2}}`)
}

func TestKeepsNothingThatTheProgramRemoves(t *testing.T) {
	for _, member := range []string{
		`"Cover":{"depth":1}`,
		`"cover":{"width":1}`,
		`"\u0043over":{}`,
		`"Boxes":{"1":{"depth":1}}`,
		`"Note":{"a":1}`,
		`"Raw":{"a":1}`,
		`"Own":{"V":1,"old":2}`,
		`"secret":"a"`,
	} {
		wantKept(t, `{"new":1,`+member+`}`, func(s *shelf) { *s = shelf{} }, `{"ID":"","new":1}`)
	}
	wantKept(t, `{"new":1}`, func(s **shelf) { *s = nil }, `null`)
	wantKept(t, `{"ID":"","Note":{"a":1,"b":2}}`, func(s *shelf) { delete(s.Note.(map[string]any), "a") }, `{"ID":"","Note":{"b":2}}`)
}

// Package json may ignore a name that has such a character, and use the field's Go name.
func TestOldValueNeverReplacesAFieldWithARareTag(t *testing.T) {
	rare := reflect.StructOf([]reflect.StructField{{Name: "Price", Type: reflect.TypeFor[int](), Tag: `json:"€\\,omitempty"`}})
	v := reflect.New(rare).Elem()
	v.Field(0).SetInt(1)
	if got := Keep(encoded(v), []byte("{}"), rare); string(got) != "{}" {
		t.Errorf("a cleared field is stored as %s", got)
	}
}

func TestKeepsMembersOfTheSameElement(t *testing.T) {
	type person struct {
		ID   int    `json:"key,omitempty"`
		Name string `json:",omitempty"`
		Age  int    `json:",omitempty"`
	}
	for _, c := range []struct {
		stored string
		now    []*person
		want   string
	}{
		{`[{"key":1,"x":1},{"key":2,"x":2}]`, []*person{{ID: 2, Age: 9}, nil, {ID: 3}}, `[{"key":2,"Age":9,"x":2},null,{"key":3}]`},
		{`[{"key":1,"Name":"a","x":1}]`, []*person{{ID: 2, Name: "a"}, {ID: 1, Name: "b"}}, `[{"key":2,"Name":"a"},{"key":1,"Name":"b","x":1}]`},
		{`[{"Name":"a","x":1},{"Name":"b","x":2}]`, []*person{{Name: "b", Age: 9}}, `[{"Name":"b","Age":9,"x":2}]`},
		// A name that is not unique identifies nothing.
		{`[{"Name":"a","Age":1,"x":1},{"Name":"a","Age":2,"x":2}]`, []*person{{Name: "a", Age: 3}}, `[{"Name":"a","Age":3}]`},
		{`[{"Name":"a","Age":1,"x":1},{"Name":"a","Age":2,"x":2}]`, []*person{{Name: "a", Age: 2}}, `[{"Name":"a","Age":2,"x":2}]`},
		{`[{"Name":"a","x":1}]`, []*person{{Name: "a", Age: 1}, {Name: "a", Age: 2}}, `[{"Name":"a","Age":1},{"Name":"a","Age":2}]`},
		// Elements that look the same keep their members, unless it matters which one has been removed.
		{`[{"x":1},{"x":2}]`, []*person{{}, {Age: 1}, {}}, `[{"x":1},{"Age":1},{"x":2}]`},
		{`[{"x":1},{"x":2}]`, []*person{{}}, `[{}]`},
		{`[{"x":1},{"x":1}]`, []*person{{}}, `[{"x":1}]`},
		{`[{"x":1}]`, []*person{}, `[]`},
	} {
		wantKept(t, c.stored, func(list *[]*person) { *list = c.now }, c.want)
	}
}

func TestIDOfAnEmbeddedStructIsNotTheElements(t *testing.T) {
	type Team struct {
		ID int `json:"team"`
	}
	type member struct {
		Team
		Name string
	}
	wantKept(t, `[{"team":1,"Name":"ann","admin":true}]`, func(m *[]member) { (*m)[0].Name = "bob" }, `[{"team":1,"Name":"bob"}]`)
}

func TestKeepsMembersDeepInAnOmittedStruct(t *testing.T) {
	type settings struct {
		Page struct{ Margin size } `json:",omitzero"`
	}
	wantKept(t, `{"Page":{"Margin":{"depth":1}}}`, func(*settings) {}, `{"Page":{"Margin":{"depth":1}}}`)
}

// TestKeepAgreesWithTheNewerType makes the same random changes to a tree through two types.
func TestKeepAgreesWithTheNewerType(t *testing.T) {
	type older struct {
		ID       int
		Text     string  `json:",omitempty"`
		Children []older `json:",omitempty"`
	}
	type newer struct {
		ID       int
		Owner    int     `json:",omitempty"`
		Text     string  `json:",omitempty"`
		Children []newer `json:",omitempty"`
	}
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		var grow func(depth int) newer
		grow = func(depth int) newer {
			n := newer{ID: random.Int(), Owner: random.IntN(3), Text: fmt.Sprintf(`%d":{[\`, random.Int())}
			for range random.IntN(depth + 1) {
				n.Children = append(n.Children, grow(depth-1))
			}
			return n
		}
		var edit func(*older, *newer)
		edit = func(o *older, n *newer) {
			o.Text = []string{"", "edited", o.Text}[random.IntN(3)]
			n.Text = o.Text
			random.Shuffle(len(o.Children), func(i, j int) {
				o.Children[i], o.Children[j] = o.Children[j], o.Children[i]
				n.Children[i], n.Children[j] = n.Children[j], n.Children[i]
			})
			removed, id := random.IntN(min(len(o.Children), 1)+1), random.Int()
			o.Children, n.Children = o.Children[removed:], n.Children[removed:]
			for i := range o.Children {
				edit(&o.Children[i], &n.Children[i])
			}
			o.Children = slices.Insert(o.Children, 0, older{ID: id})
			n.Children = slices.Insert(n.Children, 0, newer{ID: id})
		}
		tree := grow(4)
		stored, _ := json.Marshal(tree)
		raw := changed(t, string(stored), func(o *older) { edit(o, &tree) })
		var got newer
		if err := json.Unmarshal(raw, &got); err != nil || !reflect.DeepEqual(got, tree) {
			t.Fatalf("seed %d: %s has become\n%s, want\n%+v: %v", seed, stored, raw, tree, err)
		}
	}
}

func TestKeepIgnoresWhatIsNotJSON(t *testing.T) {
	const raw = `{"ID":"a"}`
	for _, stored := range []string{"", "null", `"a:`, `{"new":`, `[{"new":1}]`, `}{"new":1}`, `:"\`, "\xff{\"new\":1}"} {
		if got := Keep([]byte(stored), []byte(raw), reflect.TypeFor[shelf]()); string(got) != raw {
			t.Errorf("over %q, the value is stored as %s", stored, got)
		}
	}
}

func TestCanHaveUnknown(t *testing.T) {
	type list []list
	for _, c := range []struct {
		value any
		want  bool
	}{
		{size{}, true},
		{map[string][]*size{}, true},
		{map[string][]string{}, false},
		{[]any{}, false},
		{[]time.Time{}, false},
		{lenient[size]{}, false},
	} {
		if got := CanHaveUnknown(reflect.TypeOf(c.value)); got != c.want {
			t.Errorf("CanHaveUnknown(%T) = %t", c.value, got)
		}
	}
	wantKept(t, `[[],[[]]]`, func(*list) {}, `[[],[[]]]`)
}
