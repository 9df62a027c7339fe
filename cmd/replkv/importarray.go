package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"unicode/utf8"
)

// arraySplitter cuts the input of import into lines. If that begins with a JSON array, it cuts it into the array's elements instead.
type arraySplitter struct {
	line, began int64 // the number of the line at which the rest begins, and at which the latest piece has begun
	expects     expectation
}

// expectation is what the rest of the input must begin with.
type expectation int

const (
	anyStart expectation = iota
	moreLines
	elementOrEnd
	element
	commaOrEnd
	nothing
)

// split is a bufio.SplitFunc.
func (s *arraySplitter) split(data []byte, atEOF bool) (advance int, piece []byte, err error) {
	for n := 1; n > 0 && piece == nil && err == nil; advance += n { // at the end of the input, a Scanner stops unless it gets a piece
		s.began = s.line
		n, piece, err = s.next(data[advance:], atEOF)
		s.line += int64(bytes.Count(data[advance:advance+n], []byte("\n")))
	}
	return advance, piece, err
}

func (s *arraySplitter) next(data []byte, atEOF bool) (advance int, piece []byte, err error) {
	if s.expects == moreLines {
		return bufio.ScanLines(data, atEOF)
	}
	if blank := len(data) - len(bytes.TrimLeft(data, " \t\r\n\uFEFF")); blank > 0 {
		return blank, nil, nil
	}
	switch {
	case len(data) == 0 && (!atEOF || s.expects == anyStart || s.expects == nothing), !atEOF && !utf8.FullRune(data):
	case len(data) == 0:
		err = badUsage("line %d: the array does not end", s.line)
	case s.expects == anyStart && data[0] != '[':
		s.expects = moreLines
		return bufio.ScanLines(data, atEOF)
	case s.expects == anyStart:
		s.expects, advance = elementOrEnd, 1
	case data[0] == ']' && (s.expects == elementOrEnd || s.expects == commaOrEnd):
		s.expects, advance = nothing, 1
	case data[0] == ',' && s.expects == commaOrEnd:
		s.expects, advance = element, 1
	case s.expects == commaOrEnd:
		err = badUsage("line %d: a comma or the end of the array is missing", s.line)
	case s.expects == nothing:
		err = badUsage("line %d: there is more after the array", s.line)
	default:
		return s.element(data, atEOF)
	}
	return advance, nil, err
}

func (s *arraySplitter) element(data []byte, atEOF bool) (advance int, piece []byte, err error) {
	var raw json.RawMessage
	switch err := json.NewDecoder(bytes.NewReader(data)).Decode(&raw); {
	case errors.Is(err, io.ErrUnexpectedEOF) && !atEOF:
		return 0, nil, nil
	case err != nil:
		return 0, nil, badUsage("line %d: %v", s.line, err)
	}
	s.expects = commaOrEnd
	return len(raw), raw, nil
}
