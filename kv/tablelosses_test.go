package kv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/replkv/replkv/tuple"
)

type envelope[T any] struct {
	Note string
	Data T
}

func (e envelope[T]) String() string { return e.Note }

// codedError has a text that follows from its exported field, unless it has a cause.
type codedError struct {
	Code  int
	cause error
}

func (e *codedError) Error() string { return fmt.Sprint("status ", e.Code, e.cause) }

// fragileError panics once it has been decoded.
type fragileError codedError

func (e fragileError) Error() string { return e.cause.Error() }

type marshaledError struct{ error }

func (e marshaledError) MarshalText() ([]byte, error) { return []byte(strings.ToUpper(e.Error())), nil }

func TestOnlyLostErrorsAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		value envelope[error]
		lost  bool
	}{
		"errors.New":          {envelope[error]{Data: errors.New("a")}, true},
		"fmt.Errorf":          {envelope[error]{Data: fmt.Errorf("read: %w", io.EOF)}, true},
		"an empty struct":     {envelope[error]{Data: context.DeadlineExceeded}, true},
		"an exported cause":   {envelope[error]{Data: &fs.PathError{Op: "read", Err: io.EOF}}, true},
		"a system's number":   {envelope[error]{Data: &fs.PathError{Op: "open", Err: syscall.ENOENT}}, true},
		"an unexported cause": {envelope[error]{Data: &codedError{500, io.EOF}}, true},
		"a copy that panics":  {envelope[error]{Data: fragileError{500, io.EOF}}, true},
		"exported fields":     {envelope[error]{Data: &codedError{Code: 404}}, false},
		"a marshaler":         {envelope[error]{Data: marshaledError{fs.ErrExist}}, false},
		"the text is a field": {envelope[error]{Note: "read: EOF", Data: io.EOF}, false},
	} {
		for _, err := range []error{refusal(c.value), refusal(envelope[fmt.Stringer]{Data: c.value})} {
			if errors.Is(err, ErrInvalidArgument) != c.lost {
				t.Errorf("%s: refusal = %v, want ErrInvalidArgument = %v", name, err, c.lost)
			}
		}
	}
}

func TestInterfaceIsReadAsAnotherType(t *testing.T) {
	op, err := Table[envelope[fmt.Stringer]]{}.SetOp("k", envelope[fmt.Stringer]{Data: time.March})
	e, err := Table[envelope[json.RawMessage]]{}.Decode(Item{Value: op.Value}, err)
	if err != nil || string(e.Value.Data) != "3" {
		t.Errorf("time.March decoded as raw JSON = %s, %v, want 3", e.Value.Data, err)
	}
}

func TestLogsAreNotBinary(t *testing.T) {
	for _, line := range []string{"\x1b[31mcaf\xe9\x1b[0m\n", "error:\x1b[1mcaf\xe9", "\fpage 2: caf\xe9", "0% caf\xe9\b\b\a\v", "\x1b[0m cut \xe2\x82",
		"10% caf\xe9 ok\b\b\b", "\x1b]0;caf\xe9\a", "\x1b(Bcaf\xe9 au lait", "a log\x1bMcaf\xe9 1", "ok:\x1b[Kcaf\xe9."} {
		if err := refusal(line); err != nil {
			t.Errorf("the log line %q is refused with %v, want it accepted as text", line, err)
		}
	}
}

// TestTupleKeysStayRefused prefers bytes that logs also have.
func TestTupleKeysStayRefused(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	number := func(bytes int) (n int64) {
		const likely = "\a\b\t\n\v\f\r\x1b0a/\x7f\x80\xe9\xff\x01"
		for range bytes {
			n = n<<8 | int64(likely[rng.IntN(len(likely))])
		}
		return n
	}
	for range 20_000 {
		key := []string{"", "orders/"}[rng.IntN(2)]
		for range 1 + rng.IntN(2) {
			size := 1 + rng.IntN(8)
			n := number(size)
			key += []string{tuple.Int(n), tuple.Int(uint64(n)), tuple.Int(n + 1 - 1<<(8*size)), tuple.String(tuple.Int(n)),
				tuple.Time(time.Unix(number(4)-1<<31, number(4)%1e9))}[rng.IntN(5)]
		}
		want := !utf8.ValidString(key) && strings.ContainsFunc(key, func(r rune) bool { return r < ' ' && !strings.ContainsRune("\t\n\r", r) })
		if err := refusal(key); (err != nil) != want {
			t.Fatalf("refusal(%q) = %v, want refused = %v", key, err, want)
		}
	}
}

func TestTupleKeysAmongTextStayRefused(t *testing.T) {
	for _, element := range []string{tuple.Int(int64(0x41e9ff80616263)), tuple.Int(int64(0x5be9ff80616263)), tuple.Int(int64(-0x4142434445464748)),
		tuple.Time(time.Unix(-0x41424344, 0x1b414243))} {
		for _, format := range []string{"%s", "orders/%s", "my orders/%s", "orders.%s", "o%s", "v10%s", "id=%s", "%s/name", "orders/%s/items/%[1]s"} {
			if key := fmt.Sprintf(format, element); !errors.Is(refusal(key), ErrInvalidArgument) {
				t.Errorf("%q is accepted", key)
			}
		}
	}
}

func TestNameOfAFieldKeepsNoText(t *testing.T) {
	type attempt struct {
		Timeout time.Duration `json:"timeout"`
		Failure error
	}
	if err := refusal(attempt{Failure: errors.New("timeout")}); !errors.Is(err, ErrInvalidArgument) {
		t.Errorf("refusal of an error whose text is a field's name = %v, want ErrInvalidArgument", err)
	}
}
