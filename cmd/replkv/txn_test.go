package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestTxn(t *testing.T) {
	t.Parallel()
	s := &script{t: t, dir: t.TempDir()}
	addr := s.serve("--addr 127.0.0.1:0").addr
	for _, c := range []struct {
		name, args, stdin string // args are separated by semicolons
		code              int
		want              string
	}{
		{"lines", "", "if absent a\n\n# the first\nset a \"1 2\"\nset\tb `x`\n", 0, "then\t2\n"},
		{"arguments", "if absent a;set a 2;else;get a", "", 5, "else\t2\na\t1 2\n"},
		{"comparisons", `if exists a;if value a = "1 2";if revision a < 3;if version a != 2;ls ` + "``", "", 0, "then\t2\na\t1 2\nb\tx\n"},
		{"json", "--json;-o;json", `[["get", "a"], ["del", "b"]]`, 0,
			`{"succeeded":true,"revision":3,"results":[{"items":[{"key":"a","value":"1 2","revision":2,"version":1}],"count":1},{"count":1}]}`},
		{"prefix", "del --prefix a*", "", 0, "then\t4\n"},
		{"add", "add n -2;set o 1", "", 0, "then\t5\nn\t-2\n"},
		{"add in json", "add n 2;-o;json", "", 0, `"results":[{"count":0,"sum":0}]`},
		{"unquoted", "", "set a 1\nset a 2 3", 3, "line 2: invalid operation \"set a 2 3\""},
		{"open quote", "", "set a \"2", 3, "line 1: \"2 is not quoted"},
		{"condition", "if a = 1", "", 3, "line 1: a condition must be one of"},
		{"number", "if version a = x;get a", "", 3, `"x" is not a number`},
		{"empty", "if exists a", "", 3, "no operation"},
		{"twice", "set a 1;set a 2", "", 3, `puts key "a" more than once`},
	} {
		args := []string{"txn", "-e", addr}
		if c.args != "" {
			args = append(args, strings.Split(c.args, ";")...)
		}
		var out bytes.Buffer
		if code := run(t.Context(), args, strings.NewReader(c.stdin), &out, &out); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s", c.name, code, c.code, c.want, &out)
		}
	}
}
