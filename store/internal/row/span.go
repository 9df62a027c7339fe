package row

// Span is a range of rows in SpaceKey, from Lower up to, but not including, Upper.
type Span struct{ Lower, Upper string }

// AllKeys is the span of all keys.
var AllKeys = Span{string(rune(SpaceKey)), string(rune(SpaceKey + 1))}

// SpanOf returns the span of a range of user keys.
func SpanOf(from, to string, open bool) Span {
	if open {
		return Span{AllKeys.Lower + from, AllKeys.Upper}
	}
	return Span{AllKeys.Lower + from, AllKeys.Lower + to}
}

// Empty reports whether s can contain no row.
func (s Span) Empty() bool { return s.Lower >= s.Upper }

// Has reports whether the row of a user key is in s.
func (s Span) Has(key []byte) bool {
	return string(key) >= s.Lower[1:] && (s.Upper == AllKeys.Upper || string(key) < s.Upper[1:])
}

// Through returns the part of s that a scan has covered when it has reached a user key, including
// that key.
func (s Span) Through(key string, reverse bool) Span {
	if reverse {
		return Span{AllKeys.Lower + key, s.Upper}
	}
	return Span{s.Lower, AllKeys.Lower + key + "\x00"}
}
