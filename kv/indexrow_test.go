package kv

import "testing"

// For all short texts of the bytes that matter, parse accepts exactly the keys that row makes.
func TestParseIsTheInverseOfRow(t *testing.T) {
	texts := []string{""}
	for i := 0; len(texts[i]) < 6; i++ {
		for _, b := range []string{"\x00", "\x01", "\xff", stringTag, "a"} {
			texts = append(texts, texts[i]+b)
		}
	}
	for _, unique := range []bool{false, true} {
		x := IndexedTable[int]{Prefix: "t/"}.bind(Index[int]{Name: "x", Unique: unique})
		for _, text := range texts {
			key, content := x.row(text, text+"r")
			if value, record := x.parse(Item{Key: key, Value: content}); value != text || record != text+"r" {
				t.Fatalf("the row of %q is parsed as %q, %q", text, value, record)
			}
			value, record := x.parse(Item{Key: x.prefix + text, Value: []byte("r")})
			if key, _ := x.row(value, record); record != "" && key != x.prefix+text {
				t.Fatalf("%q is no row, but is parsed as %q, %q", text, value, record)
			}
		}
	}
}
