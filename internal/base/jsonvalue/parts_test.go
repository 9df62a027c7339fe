package jsonvalue

import (
	"encoding/json"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// level has text methods only on its pointer, so JSON writes a key as a number, and reads it as a name.
type level int

func (l *level) MarshalText() ([]byte, error) { return []byte("L" + strconv.Itoa(int(*l))), nil }

func (l *level) UnmarshalText(text []byte) error {
	if number, ok := strings.CutPrefix(string(text), "L"); ok {
		n, err := strconv.Atoi(number)
		*l = level(n)
		return err
	}
	return nil
}

// lowered is changed by its own unmarshaler, whether or not JSON calls its marshaler.
type lowered string

func (l *lowered) MarshalText() ([]byte, error) { return []byte(*l), nil }

func (l *lowered) UnmarshalText(text []byte) error {
	*l = lowered(strings.ToLower(string(text)))
	return nil
}

func TestRefusesKeysThatDoNotReadBack(t *testing.T) {
	type endpoint struct {
		netip.Addr
		Port int
	}
	host := netip.MustParseAddr("::1")
	wantRefusals(t, map[string]refusal{
		"a promoted marshaler": {map[endpoint]int{{host, 1}: 1}, "Port is hidden by the marshaler"},
		"a pointer receiver":   {map[level]int{1: 1}, "[a key] has the type jsonvalue.level, whose marshaler JSON calls only through a pointer"},
		"two levels down":      {map[struct{ endpoint }]int{{endpoint{host, 1}}: 1}, "Port is hidden by the marshaler"},
		"in an interface":      {[]any{map[endpoint]int{{host, 1}: 1}}, "Port is hidden by the marshaler"},
	})
	for _, value := range []any{map[netip.Addr]int{host: 1}, map[lowered]int{"A": 1}} {
		if _, err := (Codec{}).Marshal(value); err != nil {
			t.Error(err)
		}
	}
}

func TestRefusesAFieldBesideADeepUnmarshaler(t *testing.T) {
	type outer struct{ extended }
	type Layer struct {
		*Layer
		extended
	}
	wantRefusals(t, map[string]refusal{
		"two levels down":              {outer{extended{Extra: 1}}, "field extended.Extra is hidden by the marshaler or unmarshaler"},
		"in a type that embeds itself": {Layer{extended: extended{Extra: 1}}, "field extended.Extra is hidden by the marshaler or unmarshaler"},
	})
}

// guarded may be read only under its lock.
type guarded struct {
	mu    sync.Mutex
	Parts []spy
}

func (g *guarded) MarshalJSON() ([]byte, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return json.Marshal(latin1)
}

type spy struct{ read *bool }

func (s spy) MarshalText() ([]byte, error) {
	*s.read = true
	return nil, nil
}

func TestStaysOutOfAValueThatItsMarshalerLocks(t *testing.T) {
	var read bool
	if _, err := (Codec{}).Marshal([]any{&guarded{Parts: []spy{{&read}}}}); err != nil || read {
		t.Errorf("Marshal has read a part without the lock: %t, %v", read, err)
	}
}

func TestLongPathsCostLittle(t *testing.T) {
	type node struct {
		Account
		ID   string
		Next *node
	}
	allocations := func(length int) float64 {
		list := &node{Account: Account{"hidden"}}
		for range length {
			list = &node{Next: list}
		}
		result := testing.AllocsPerRun(1, func() {
			if _, err := (Codec{}).Marshal(list); err == nil {
				t.Error("hidden fields are accepted")
			}
		})
		return result / float64(length)
	}
	if short, long := allocations(4500), allocations(9000); long > 1.2*short {
		t.Errorf("a node takes %.0f allocations in a short list, and %.0f in a long one", short, long)
	}
}
