package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/replkv/replkv/internal/base/input"
)

// readTxn returns the words of each line. If lines is empty, it reads stdin.
func (a *app) readTxn(lines []string, asJSON bool) ([][]string, error) {
	if len(lines) == 0 {
		raw, err := io.ReadAll(a.in)
		if err != nil {
			return nil, err
		}
		text, err := input.Text(raw)
		switch {
		case err != nil:
			return nil, badUsage("stdin: %v", err)
		case asJSON:
			return jsonLines(text)
		case strings.HasPrefix(strings.TrimSpace(text), "["):
			return nil, badUsage("stdin looks like JSON: give --json")
		}
		lines = strings.Split(text, "\n")
	}
	out := make([][]string, len(lines))
	for i, line := range lines {
		if strings.HasPrefix(strings.TrimSpace(line), "#") {
			continue
		}
		var err error
		if out[i], err = splitWords(line); err != nil {
			return nil, badUsage("line %d: %v", i+1, err)
		}
	}
	return out, nil
}

// splitWords splits a line into words. # begins a comment only after a complete statement, so that
// it can also begin a key or a value.
func splitWords(line string) (out []string, err error) {
	for {
		words, tail, err := input.Words(line)
		if out = append(out, words...); err != nil || tail == "" || complete(out) {
			return out, err
		}
		line = tail
	}
}

// complete reports whether a line needs no more words.
func complete(words []string) bool {
	if len(words) == 2 && words[1] == "--prefix" { // not the key of del
		return false
	}
	_, err := parseTxn([][]string{words, {"get", "key"}})
	return err == nil
}

// surrogates matches the escapes of a JSON string in turn. Its group is half of a surrogate pair.
var surrogates = regexp.MustCompile(`\\u[dD][89abAB]..\\u[dD][c-fC-F]..|(\\u[dD][89a-fA-F]..)|\\.`)

// jsonLines reads an array of lines, which are arrays of strings and numbers. Package json would
// replace what is not UTF-8, and take null for "".
func jsonLines(text string) ([][]string, error) {
	if !utf8.ValidString(text) {
		return nil, badUsage("stdin is not UTF-8, which JSON requires")
	}
	for _, m := range surrogates.FindAllStringSubmatch(text, -1) {
		if m[1] != "" {
			return nil, badUsage("%s is half of a character, and has no form in UTF-8", m[1])
		}
	}
	var lines [][]any
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&lines); err != nil {
		return nil, badUsage("stdin is not a JSON array of lines, which are arrays of words: %v", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, badUsage("stdin continues after the first JSON array: put all lines of the transaction into one array")
	}
	out := make([][]string, len(lines))
	for i, line := range lines {
		for j, word := range line {
			switch word.(type) {
			case string, json.Number, bool:
				out[i] = append(out[i], fmt.Sprint(word))
			default:
				return nil, badUsage("line %d: word %d is null, an array or an object, but must be a string or a number", i+1, j+1)
			}
		}
	}
	return out, nil
}
