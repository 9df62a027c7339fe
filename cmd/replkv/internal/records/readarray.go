package records

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"unicode/utf8"

	"github.com/replkv/replkv/internal/cli"
)

// arraySplitter cuts the input of import into lines, but keeps the lines of an indented object
// together. If the input begins with a JSON array, it cuts it into the array's elements instead.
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

// blanks may stand between records. Joined files can have a byte order mark anywhere.
const blanks = " \t\r\n\uFEFF"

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
		return s.lines(data, atEOF)
	}
	if blank := len(data) - len(bytes.TrimLeft(data, blanks)); blank > 0 {
		return blank, nil, nil
	}
	switch {
	case len(data) == 0 && (!atEOF || s.expects == anyStart || s.expects == nothing), !atEOF && !utf8.FullRune(data):
	case len(data) == 0:
		err = cli.BadUsage("line %d: the array does not end", s.line)
	case s.expects == anyStart && data[0] != '[':
		s.expects = moreLines
		return s.lines(data, atEOF)
	case s.expects == anyStart:
		s.expects, advance = elementOrEnd, 1
	case data[0] == ']' && (s.expects == elementOrEnd || s.expects == commaOrEnd):
		s.expects, advance = nothing, 1
	case data[0] == ',' && s.expects == commaOrEnd:
		s.expects, advance = element, 1
	case s.expects == commaOrEnd:
		err = cli.BadUsage("line %d: a comma or the end of the array is missing", s.line)
	case s.expects == nothing:
		err = cli.BadUsage("line %d: there is more after the array", s.line)
	default:
		return s.element(data, atEOF)
	}
	return advance, nil, err
}

// lines cuts off a line, or all lines of an object that continues beyond its first. It leaves a
// mistake within the first line to parseRecord.
func (s *arraySplitter) lines(data []byte, atEOF bool) (advance int, piece []byte, err error) {
	advance, piece, err = bufio.ScanLines(data, atEOF)
	text := bytes.Trim(piece, blanks)
	if !bytes.HasPrefix(text, []byte("{")) || bytes.HasSuffix(text, []byte("}")) {
		return advance, piece, err
	}
	start := bytes.IndexByte(data, '{')
	var object json.RawMessage
	err = json.NewDecoder(bytes.NewReader(data[start:])).Decode(&object)
	end := start + len(object)
	wrong, invalid := errors.AsType[*json.SyntaxError](err)
	if invalid {
		end = start + int(wrong.Offset)
	}
	switch {
	case err != nil && !invalid && !atEOF:
		return 0, nil, nil
	case err != nil && !invalid:
		return 0, nil, cli.BadUsage("line %d: the object does not end before the input does", s.line)
	case end <= advance:
		return advance, piece, nil
	case invalid:
		at := s.line + int64(bytes.Count(data[:end-1], []byte("\n")))
		return 0, nil, cli.BadUsage("line %d: the object does not end on this line, and line %d does not continue it: %v", s.line, at, err)
	}
	return end, object, nil
}

func (s *arraySplitter) element(data []byte, atEOF bool) (advance int, piece []byte, err error) {
	var raw json.RawMessage
	switch err := json.NewDecoder(bytes.NewReader(data)).Decode(&raw); {
	case errors.Is(err, io.ErrUnexpectedEOF) && !atEOF:
		return 0, nil, nil
	case err != nil:
		return 0, nil, cli.BadUsage("line %d: %v", s.line, err)
	}
	s.expects = commaOrEnd
	return len(raw), raw, nil
}
