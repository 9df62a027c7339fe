package web

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"net/http"
	"strconv"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/base/hint"
	"github.com/replkv/replkv/internal/serve/budget"
	"github.com/replkv/replkv/kv"
)

// This file has the routes of a single key.

func (c *call) get(req request) error {
	hold := c.link.forAnswer()
	defer hold.Release()
	var item kv.Item
	err := hold.Fill(c.ctx, func() (need int, err error) {
		slot := hint.WithSlot(c.ctx)
		defer slot.Release()
		found, err := c.Store.Get(slot, req.key)
		if c.r.Method != http.MethodHead && !hold.Resize(len(found.Value)) {
			return len(found.Value), nil
		}
		item = found
		return 0, err
	})
	if err == nil || (errors.Is(err, kv.ErrNotFound) && !errors.Is(err, kv.ErrPermissionDenied)) {
		c.w.Header().Set("Replkv-Revision", strconv.FormatInt(int64(item.ModRevision), 10))
	}
	if err != nil {
		return err
	}
	c.w.Header().Set("Content-Type", "application/octet-stream")
	c.w.Header().Set("Content-Length", strconv.Itoa(len(item.Value)))
	if c.r.Method != http.MethodHead {
		_, _ = c.link.writer(hold, c.w).Write(item.Value) // it fails only if the caller has gone
	}
	return nil
}

func (c *call) put(req request) error {
	hold := c.link.forUpload()
	defer hold.Release()
	value, err := c.readBody(hold)
	if err = cmp.Or(err, c.checkWhole(value)); err != nil {
		return err
	}
	res, err := c.Store.Set(c.ctx, &replkvv1.SetRequest{Key: []byte(req.key), Value: value, TtlMs: req.ttl.Milliseconds(), Condition: req.condition})
	if err != nil {
		return err
	}
	hold.Release()
	answer(c.w, http.StatusOK, struct {
		Revision int64 `json:"revision"`
	}{res.GetRevision()})
	return nil
}

func (c *call) delete(req request) error {
	res, err := c.Store.Delete(c.ctx, &replkvv1.DeleteRequest{Key: []byte(req.key), Condition: req.condition})
	if err != nil {
		return err
	}
	answer(c.w, http.StatusOK, struct {
		Deleted  int64 `json:"deleted"`
		Revision int64 `json:"revision"`
	}{res.GetDeleted(), res.GetRevision()})
	return nil
}

// readBody waits for space before it reads a large body, which stays in the network meanwhile.
func (c *call) readBody(hold *budget.Hold) ([]byte, error) {
	if c.r.Body == nil { // the request is from http.NewRequest
		return nil, nil
	}
	if c.r.ContentLength > int64(c.ValueBytes) {
		return nil, c.tooLarge()
	}
	var body bytes.Buffer
	size := int(c.r.ContentLength)
	if size < 0 { // it comes in chunks, and is probably small
		if err := c.readUpTo(&body, c.r.Body, budget.Small); err != nil || body.Len() <= budget.Small {
			return body.Bytes(), err
		}
		size = c.ValueBytes
	}
	if err := hold.Await(c.ctx, size); err != nil {
		return nil, err
	}
	if hold != nil { // without a limit, the memory must follow the bytes that have really arrived
		body = *bytes.NewBuffer(append(make([]byte, 0, max(size, body.Len())+1+bytes.MinRead), body.Bytes()...))
	}
	err := c.readUpTo(&body, c.link.reader(hold, c.r.Body), c.ValueBytes)
	hold.Rest()
	return body.Bytes(), err
}

// readUpTo reads until the body has ended, or has more than limit bytes.
func (c *call) readUpTo(body *bytes.Buffer, from io.Reader, limit int) error {
	c.bodyBegun = true
	_, err := body.ReadFrom(io.LimitReader(from, int64(limit+1-body.Len())))
	if body.Len() <= limit {
		c.link.received()
	}
	if own, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return refuse(kv.ErrTooLarge, "this server accepts at most %d bytes", own.Limit)
	}
	switch {
	case err != nil:
		return invalid("the body is incomplete: %v", err)
	case body.Len() > c.ValueBytes:
		return c.tooLarge()
	}
	return nil
}

// checkWhole returns an error if the caller may have sent more than has arrived here.
func (c *call) checkWhole(body []byte) error {
	r := c.r
	switch {
	case int64(len(body)) < r.ContentLength:
		return invalid("another handler of this server has read the body, for example with FormValue, or has replaced it without setting ContentLength")
	case len(body) == 0 && r.ContentLength < 0 && c.link == nil:
		return invalid("another handler of this server may have read the body; for an empty value, send Content-Length: 0")
	case r.Proto == "HTTP/1.0" && r.Header["Content-Length"] == nil: // net/http ignores such a body
		return invalid("with HTTP/1.0, a PUT needs the header Content-Length")
	}
	return nil
}

func (c *call) tooLarge() error {
	return refuse(kv.ErrTooLarge, "the value has more than %d bytes (MaxValueBytes); store larger values with package blob, or with replkv blob put", c.ValueBytes)
}

func (c *call) hasBody() bool {
	if c.r.ContentLength >= 0 {
		return c.r.ContentLength > 0
	}
	c.bodyBegun = true
	n, _ := io.CopyN(io.Discard, c.r.Body, 1)
	return n > 0
}

// maxSkipped limits how much of a refused body is read.
const maxSkipped = 64 << 20

// skipBody reads the rest of a refused body. Many clients send all of it before they read the
// answer, and would see only a broken connection.
func (c *call) skipBody() {
	if c.r.ContentLength == 0 || (!c.bodyBegun && c.r.Header.Get("Expect") != "") { // such a client waits before it sends
		return
	}
	var err error
	for skipped := 0; err == nil && skipped < maxSkipped; skipped += budget.Small {
		_, err = io.CopyN(io.Discard, c.r.Body, budget.Small)
		c.link.received()
	}
}
