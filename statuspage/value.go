package statuspage

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/sealed"
)

const (
	shownBytes   = 8 << 10 // of each value
	previewRunes = 80
)

// shownValue is the beginning of a value, as a page shows it.
type shownValue struct {
	Text string
	Hex  bool  // Text is a hex dump
	Rest int64 // how many bytes Text leaves out

	// Key and Revision lead to the whole value. Revision is 0 for the newest.
	Key      string
	Revision replkv.Revision
}

// showValue presents a value as text, or as indented JSON if it has at most maxJSONBytes. It uses a
// hex dump if the user has requested that, or if the value is not text.
func showValue(item replkv.Item, asHex bool, maxJSONBytes int) shownValue {
	head := item.Value[:min(len(item.Value), shownBytes)]
	v := shownValue{
		Rest:     int64(len(item.Value) - len(head)),
		Key:      item.Key,
		Revision: item.ModRevision,
	}
	switch {
	case sealed.Is(item.Value) && !asHex:
		return shownValue{Text: sealed.Describe(item.Value)}
	case asHex || !isText(item.Value):
		v.Text = hex.Dump(head)
		v.Hex = true
		return v
	}
	if indented := indentJSON(item.Value, maxJSONBytes); indented != "" {
		return shownValue{Text: escapeInvisible(indented)}
	}
	v.Text = escapeInvisible(strings.ToValidUTF8(string(head), "")) // the last character may have been cut off
	return v
}

// preview returns the beginning of a value on one line.
func preview(value []byte) string {
	if sealed.Is(value) {
		return sealed.Describe(value)
	}
	text := strings.Map(onOneLine, string(value[:min(len(value), 4*previewRunes)]))
	if runes := []rune(text); len(runes) > previewRunes {
		text = string(runes[:previewRunes]) + "..."
	}
	return escapeInvisible(text)
}

func onOneLine(r rune) rune {
	switch {
	case r == '\n':
		return '↵'
	case isLayout(r):
		return ' '
	case r < ' ':
		return '\uFFFD'
	}
	return r
}

// download sends a whole value as a file, which browsers save and never display.
func (b *browser) download(w http.ResponseWriter, r *http.Request, top header) {
	p := &keyPage{form: parseForm(r, top)}
	var item replkv.Item
	if p.Error == "" {
		var err error
		item, err = b.get(r.Context(), p.Key, p.at)
		p.fail(err)
	}
	if p.Error != "" {
		renderAs(w, http.StatusNotFound, "key", p)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="value-%d.bin"`, item.ModRevision))
	w.Write(item.Value)
}
