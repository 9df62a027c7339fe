package statuspage

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// keyText returns a key as it is shown on the page. A key is quoted as in Go if it has unprintable
// characters, or spaces that a reader would miss.
func keyText(key string) string {
	if printable(key) && !strings.HasPrefix(key, `"`) && key == strings.TrimSpace(key) && !strings.Contains(key, "  ") {
		return key
	}
	return strings.ReplaceAll(strconv.Quote(key), "  ", ` \x20`) // browsers show a run of spaces as one
}

// parseKey reverses keyText, so that users can search for every key that the page shows.
func parseKey(text string) string {
	if strings.HasPrefix(text, `"`) {
		if key, err := strconv.Unquote(text); err == nil {
			return key
		}
	}
	return text
}

// printable is stricter than isText, because two keys that differ in a space or a joiner must not look the same.
func printable(key string) bool {
	return utf8.ValidString(key) && !strings.ContainsFunc(key, func(r rune) bool { return !unicode.IsPrint(r) })
}

// isText reports whether a value is UTF-8 without the control characters that are typical of binary
// formats.
func isText(value []byte) bool {
	return utf8.Valid(value) && !bytes.ContainsFunc(value, func(r rune) bool { return r < ' ' && !isLayout(r) })
}

func isLayout(r rune) bool { return r == '\n' || r == '\r' || r == '\t' }

// escapeInvisible escapes the characters that a reader cannot see, or that reorder the text. It
// uses JSON's escapes, so JSON keeps its meaning.
func escapeInvisible(text string) string {
	var out strings.Builder
	var previous rune
	for text != "" {
		r, n := utf8.DecodeRuneInString(text)
		n = max(n, flagBytes(text))
		next, _ := utf8.DecodeRuneInString(text[n:])
		if visible(r) || joins(previous, r, next) {
			out.WriteString(text[:n])
		} else {
			for _, unit := range utf16.AppendRune(nil, r) {
				fmt.Fprintf(&out, `\u%04x`, unit)
			}
		}
		previous = r
		text = text[n:]
	}
	return out.String()
}

func visible(r rune) bool {
	return isLayout(r) || isEmoji(r) || (unicode.IsGraphic(r) && !unicode.Is(unicode.Other_Default_Ignorable_Code_Point, r))
}

// isEmoji goes by Unicode's blocks, because browsers know newer emoji than package unicode does.
func isEmoji(r rune) bool { return (r >= 0x1F300 && r <= 0x1FAFF) || (r >= 0x2190 && r <= 0x2BFF) }

// shapedScripts need joiners for their ordinary spelling.
var shapedScripts = []*unicode.RangeTable{unicode.Arabic, unicode.Bengali, unicode.Devanagari, unicode.Gujarati, unicode.Gurmukhi,
	unicode.Kannada, unicode.Malayalam, unicode.Oriya, unicode.Sinhala, unicode.Tamil, unicode.Telugu}

// joins reports whether r is a joiner in a place where it shapes its neighbors.
func joins(previous, r, next rune) bool {
	const nonJoiner, joiner, emojiStyle = '\u200c', '\u200d', '\ufe0f'
	if r == joiner && isEmoji(next) {
		return isEmoji(previous) || previous == emojiStyle
	}
	return (r == joiner || r == nonJoiner) && unicode.In(previous, shapedScripts...)
}

// taggedFlags are the emoji for England, Scotland and Wales. Anywhere else, their tag characters
// are hidden text.
var taggedFlags = []string{
	"🏴\U000e0067\U000e0062\U000e0065\U000e006e\U000e0067\U000e007f",
	"🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f",
	"🏴\U000e0067\U000e0062\U000e0077\U000e006c\U000e0073\U000e007f",
}

// flagBytes returns the length of the tagged flag with which text begins, or 0.
func flagBytes(text string) int {
	for _, flag := range taggedFlags {
		if strings.HasPrefix(text, flag) {
			return len(flag)
		}
	}
	return 0
}
