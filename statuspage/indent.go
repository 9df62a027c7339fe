package statuspage

import (
	"bytes"
	"encoding/json"
)

// Limits for JSON that is shown indented. Indentation grows with the square of the depth, so a
// small value could otherwise fill the memory.
const (
	maxJSONBytes     = 64 << 10
	maxJSONDepth     = 32
	maxIndentedBytes = 128 << 10
)

// indentJSON returns an indented copy of a JSON object or array. It returns "" for other values,
// and for those beyond maxBytes or the limits. Only white space changes, so numbers and the order of fields
// stay as they are.
func indentJSON(value []byte, maxBytes int) string {
	if len(value) > maxBytes {
		return ""
	}
	tokens := json.NewDecoder(bytes.NewReader(value))
	tokens.UseNumber()
	depth, deepest := 0, 0
	for token, err := tokens.Token(); err == nil && deepest <= maxJSONDepth; token, err = tokens.Token() {
		switch token {
		case json.Delim('{'), json.Delim('['):
			depth++
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		deepest = max(deepest, depth)
	}
	var out bytes.Buffer
	if deepest == 0 || deepest > maxJSONDepth || json.Indent(&out, value, "", "  ") != nil || out.Len() > maxIndentedBytes {
		return ""
	}
	return out.String()
}
