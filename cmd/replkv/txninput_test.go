package main

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
)

func txnOf(stdin string) (kv.Txn, error) {
	words, err := (&app{in: strings.NewReader(stdin)}).readTxn(nil, strings.Contains(stdin, "[["))
	if err != nil {
		return kv.Txn{}, err
	}
	return parseTxn(words)
}

func TestTxnSpellings(t *testing.T) {
	set := func(value string) kv.Txn { return kv.Txn{Then: []kv.Op{kv.SetOp("k", []byte(value))}} }
	guarded := set("1")
	guarded.If = []kv.Compare{{Range: kv.Key("k"), Target: kv.TargetVersion, Is: kv.Equal, Number: 7}}
	for stdin, want := range map[string]kv.Txn{
		"\ufeffset k 1\r\n": set("1"), "set k 'a b'": set("a b"), "set k “a b”": set("a b"), `set k '\n'`: set(`\n`), `set k "\n\"\xff"`: set("\n\"\xff"),
		"set k \"Zo\xeb M\"": set("Zo\xeb M"), "set k it's": set("it's"), `set k {"a":1}`: set(`{"a":1}`), `set k 5"`: set(`5"`), "set\u00a0k\u00a01": set("1"),
		"set k #fff": set("#fff"), "set k #fff # it's white": set("#fff"), `[["set", "k", 1.50]]`: set("1.50"), `[["set", "k", "\\ud800\ud83d\ude00"]]`: set(`\ud800😀`),
		"IF Version k == 7\rthen\rSET k 1": guarded, "set k 1\nif version k = 7": guarded, `[["if", "version", "k", "=", 7], ["set", "k", "1"]]`: guarded,
		"del --prefix #tag*": {Then: []kv.Op{kv.DeleteOp(kv.Prefix("#tag"))}},
	} {
		if got, err := txnOf(stdin); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v, want %+v", stdin, got, err, want)
		}
	}
	for stdin, want := range map[string]string{
		"if exists a\nget a\nelse\nif exists b\nget b": `line 4: "if" cannot follow "else"`,
		"if exists a\nget a\nelse\nget b\nelse\nget c": `line 5: "else" cannot follow`,
		"if exists a\nget a\nif exists b\nget b":       "line 3: a condition applies to all operations",
		"set k 'a":                                     "closing quote is missing",
		`set "k"v`:                                     "text follows the closing quote",
		`set k="a b"`:                                  "whole word",
		`set k "C:\data"`:                              "backslash",
		`[["get", "a"]] [["get", "b"]]`:                "continues after the first JSON array",
		`[["set", "k", null]]`:                         "word 3 is null",
		"[[\"set\", \"k\", \"\xeb\"]]":                 "not UTF-8",
		`[["set", "k", "\ud800"]]`:                     "half of a character",
	} {
		if _, err := txnOf(stdin); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %q", stdin, err, want)
		}
	}
}

// endless repeats a text, and counts the bytes.
type endless struct {
	text string
	read int
}

func (e *endless) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = e.text[(e.read+i)%len(e.text)]
	}
	e.read += len(p)
	return len(p), nil
}

func TestTxnOfAnySizeIsRefusedCheaply(t *testing.T) {
	stdin := &endless{text: "set k v\n"}
	if _, err := (&app{in: stdin}).readTxn(nil, false); !errors.Is(err, kv.ErrTooLarge) || stdin.read > maxInput+1 {
		t.Errorf("an endless input: %v after %d bytes", err, stdin.read)
	}
	const many = 3 * maxStatements
	for _, stdin := range []string{strings.Repeat("get k\n", many), "[" + strings.Repeat(`["get","k"],`, many) + "[]]"} {
		if _, err := txnOf(stdin); !errors.Is(err, kv.ErrTooLarge) {
			t.Errorf("%.20q: %v", stdin, err)
		}
	}
	for _, stdin := range []string{"set k " + strings.Repeat("word ", many), "set k " + strings.Repeat(`5" `, many), "put " + strings.Repeat("#a ", many),
		`[["set"` + strings.Repeat(",1", many) + "]]"} {
		allocations := testing.AllocsPerRun(1, func() {
			if _, err := txnOf(stdin); err == nil {
				t.Errorf("%.20q is accepted", stdin)
			}
		})
		if allocations > 1000 {
			t.Errorf("%.20q takes %v allocations", stdin, allocations)
		}
	}
	largest := "# a comment\n\n" + strings.Repeat("get k\n\n", maxStatements)
	if txn, err := txnOf(largest); err != nil || txn.Size() != maxStatements {
		t.Errorf("the largest transaction has %d steps: %v", txn.Size(), err)
	}
}
