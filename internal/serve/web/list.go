package web

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/rpc/audit"
	"github.com/replkv/replkv/internal/serve/budget"
	"github.com/replkv/replkv/kv"
)

const (
	// pageItems and pageBytes limit a page, which has at least one item.
	pageItems, pageBytes = audit.ManyKeys, 1 << 20
	// itemBytes is about how much memory an item takes besides its key and its value.
	itemBytes = 128
)

type page struct {
	revision kv.Revision
	items    []kv.Item
	more     bool
}

func (c *call) list(req request) error {
	hold := c.link.forAnswer()
	defer hold.Release()
	var p page
	err := hold.Fill(c.ctx, func() (need int, err error) {
		p, need, err = c.scan(req.from, hold)
		return need, err
	})
	if err != nil {
		return err
	}
	logged := len(p.items) >= audit.ManyKeys || req.from == cursor{} // by the Scan
	if p.more && !logged {
		c.Audit.Record(c.ctx, audit.Bulk, "range read", "op", "Scan", "keys", req.from.keys())
	}
	c.w.Header().Set("Content-Type", "application/json")
	p.write(bufio.NewWriter(c.link.writer(hold, c.w)), req.from.prefix)
	return nil
}

// scan returns a page, or else how much space it needs for that.
func (c *call) scan(from cursor, hold *budget.Hold) (p page, need int, _ error) {
	opts := []kv.ScanOption{kv.Limit(pageItems + 1), kv.ReadAt(&p.revision)}
	if from.revision != 0 {
		opts = append(opts, kv.AtRevision(from.revision))
	}
	size := 0
	slot := hint.WithSlot(c.ctx)
	defer slot.Release()
	for item, err := range c.Store.Scan(slot, from.keys(), opts...) {
		if err != nil {
			return page{}, 0, err
		}
		grown := size + len(item.Key) + len(item.Value) + itemBytes
		if len(p.items) == pageItems || (grown > pageBytes && size > 0) {
			p.more = true
			break
		}
		size = grown
		switch {
		case hold.Cover(size):
			slot.Release()
			p.items = append(p.items, item)
		case size <= budget.Medium:
			return page{}, budget.Medium, nil
		default:
			return page{}, max(size, pageBytes), nil
		}
	}
	hold.Resize(size)
	return p, 0, nil
}

// write sends the page as JSON. It encodes piece by piece, because escapes can make a value six times
// as long. Its writes fail only if the caller has gone.
func (p *page) write(w *bufio.Writer, prefix string) {
	fmt.Fprintf(w, `{"revision":%d,"items":[`, p.revision)
	for i, item := range p.items {
		if i > 0 {
			w.WriteByte(',')
		}
		w.WriteByte('{')
		writeField(w, "key", []byte(item.Key))
		writeField(w, "value", item.Value)
		fmt.Fprintf(w, `"revision":%d}`, item.ModRevision)
	}
	w.WriteByte(']')
	if p.more {
		fmt.Fprintf(w, `,"next":"%s"`, cursor{prefix, p.revision, p.items[len(p.items)-1].Key}.next())
	}
	w.WriteString("}\n")
	w.Flush()
}

// writeField writes a field and a comma, with the names of an export.
func writeField(w *bufio.Writer, name string, data []byte) {
	w.WriteByte('"')
	w.WriteString(name)
	if utf8.Valid(data) {
		w.WriteString(`":"`)
		writeText(w, data)
	} else {
		w.WriteString(`Base64":"`)
		encoder := base64.NewEncoder(base64.StdEncoding, w)
		encoder.Write(data)
		encoder.Close()
	}
	w.WriteString(`",`)
}

// writeText writes the inside of a string of JSON.
func writeText(w *bufio.Writer, text []byte) {
	for len(text) > 0 {
		n := min(len(text), 2<<10)
		for n < len(text) && !utf8.RuneStart(text[n]) {
			n++
		}
		quoted, _ := json.Marshal(string(text[:n])) // a string cannot fail
		if _, err := w.Write(quoted[1 : len(quoted)-1]); err != nil {
			return
		}
		text = text[n:]
	}
}
