package jsonvalue

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"
)

// The tests of package kv cover marshalers with a pointer receiver, through Table.

func BenchmarkMarshal(b *testing.B) {
	type upload struct {
		File    string
		Size    int64
		Tags    []string
		Created time.Time
		Failure error
	}
	record := upload{File: "photos/2026/harbour.png", Size: 1 << 20, Tags: []string{"holiday", "sea"}, Created: time.Unix(1e9, 0)}
	unchecked := func(v any, _ reflect.Type) ([]byte, error) { return json.Marshal(v) }
	for name, marshal := range map[string]func(any, reflect.Type) ([]byte, error){"unchecked": unchecked, "checked": Marshal} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := marshal(record, reflect.TypeFor[upload]()); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
