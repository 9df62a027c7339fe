package input

import (
	"encoding/asn1"
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
)

// Block is a certificate, key or other object from a file.
type Block struct {
	Type      string // such as CERTIFICATE; "" if the file is in DER, which does not name it
	DER       []byte
	Encrypted bool // according to the block's type or headers
	Line      int
}

var (
	boundary   = regexp.MustCompile(`[-–—]{2,} ?(BEGIN|END) ([A-Z0-9 #]*[A-Z0-9])? ?(?:-{5}|[-–—]*)`)
	pemHeader  = regexp.MustCompile(`(?m)^.*:.*$`)
	escapedEnd = strings.NewReplacer(`\r`, "", `\n`, "\n")
)

// Blocks returns the objects in a file in PEM or DER, or in either of them encoded as base64.
// Unlike encoding/pem, it never skips a damaged block. It accepts blocks that are indented, that
// were joined without a line end, or whose line ends have become spaces or \n. It skips blocks in
// comments.
func Blocks(raw []byte) ([]Block, error) {
	if blocks := derBlocks(raw); blocks != nil {
		return blocks, nil
	}
	text, err := Text(raw)
	if err != nil {
		return nil, err
	}
	if inner, err := fromBase64(text); err == nil && len(inner) > 0 { // as in a Kubernetes secret
		return Blocks(inner)
	}
	var blocks []Block
	bounds := boundary.FindAllStringSubmatchIndex(text, -1)
	for i, from := 0, 0; i < len(bounds); i += 2 {
		begin := bounds[i]
		line := 1 + strings.Count(text[:begin[0]], "\n")
		if text[begin[2]:begin[3]] != "BEGIN" {
			return nil, fmt.Errorf("the block that ends on line %d is incomplete: its BEGIN line is missing or damaged", line)
		}
		if i+1 == len(bounds) {
			return nil, fmt.Errorf("the file ends in the middle of the block that begins on line %d", line)
		}
		end := bounds[i+1]
		if text[end[2]:end[3]] != "END" || begin[4] < 0 || end[4] < 0 || text[end[4]:end[5]] != text[begin[4]:begin[5]] {
			return nil, fmt.Errorf("the block that begins on line %d is incomplete: its END line is missing or damaged", line)
		}
		before := escapedEnd.Replace(text[from:begin[0]])
		before = strings.Trim(before[strings.LastIndex(before, "\n")+1:], " \t\u00a0\"'"+byteOrderMark)
		from = end[1]
		if before != "" && commentLine.MatchString(before) {
			continue
		} else if before != "" {
			return nil, fmt.Errorf("line %d has text before BEGIN", line)
		}
		b, body := Block{Type: text[begin[4]:begin[5]], Line: line}, escapedEnd.Replace(text[begin[1]:end[0]])
		b.Encrypted = strings.HasPrefix(b.Type, "ENCRYPTED") || strings.Contains(body, "4,ENCRYPTED")
		if b.DER, err = fromBase64(pemHeader.ReplaceAllString(body, "")); err != nil {
			return nil, fmt.Errorf("the block that begins on line %d is damaged: %w", line, err)
		}
		blocks = append(blocks, b)
	}
	return blocks, nil
}

func fromBase64(text string) ([]byte, error) {
	return base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), ""))
}

// derBlocks returns nil unless raw consists of ASN.1 sequences.
func derBlocks(raw []byte) (blocks []Block) {
	for len(raw) > 0 {
		var v asn1.RawValue
		rest, err := asn1.Unmarshal(raw, &v)
		if err != nil || v.Tag != asn1.TagSequence || !v.IsCompound {
			return nil
		}
		blocks, raw = append(blocks, Block{DER: v.FullBytes, Line: 1}), rest
	}
	return blocks
}
