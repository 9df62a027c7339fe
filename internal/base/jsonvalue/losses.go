package jsonvalue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// losses finds the parts of a value that JSON does not bring back by itself.
type losses struct {
	walk
	// likely has the losses that an unmarshaler of the program may make up for, for example by compiling a
	// pattern again, or by decoding numbers with UseNumber. Nothing makes up for a certain one.
	likely  []loss
	certain error
	// needsDecoding is true if only the decoder can tell whether it accepts the value.
	needsDecoding bool

	seen map[reference]bool // set for a decoded copy, to which an unmarshaler may have added a cycle
	// outermost is the length of the path to the last interface that is in no other.
	outermost int
}

type loss struct {
	// place is the name of the part, or of the interface that it is in. A copy may have other types there.
	place string
	err   error
}

func findLosses(v reflect.Value) *losses { return new(losses).search(v) }

func (l *losses) search(v reflect.Value) *losses {
	l.visit = l.check
	l.run(v)
	return l
}

// missingFrom returns the first likely loss whose part the decoded copy lacks. back is the zero Value
// if no unmarshaler is involved.
func (l *losses) missingFrom(back reflect.Value) error {
	if len(l.likely) == 0 {
		return nil
	}
	restored := map[string]bool{}
	if back.IsValid() {
		for _, kept := range (&losses{seen: map[reference]bool{}}).search(back).likely {
			restored[kept.place] = true
		}
	}
	for _, lost := range l.likely {
		if !restored[lost.place] {
			return lost.err
		}
	}
	return nil
}

// add notes a likely loss of the field of p with this name, or of p itself if the name is empty.
func (l *losses) add(p part, name, problem string) {
	at := walk{path: l.path[:min(len(l.path), maxName)]}
	if name != "" {
		at.path = append(slices.Clip(at.path), step{name: name})
	}
	err := fmt.Errorf("%s %s", at.name(), problem)
	if p.untyped {
		at.path = at.path[:min(len(at.path), l.outermost)]
	}
	l.likely = append(l.likely, loss{at.name(), err})
}

// The problems of a part, as they follow its name.
const (
	isHidden       = `is hidden by another field with its name; rename it, or tag it with json:"-"`
	isBesideMethod = `is hidden by the %s of the embedded field %s; give that field a name, or tag this one with json:"-"`
	isInvisible    = `has the type %v, whose data JSON cannot see; give that type a marshaler and an unmarshaler, use another type, or set a Codec`
	isRounded      = "has an integer beyond 2^53 in an interface, which JSON would round; use a concrete type or a string"
	needsPointer   = "has the type %v, whose marshaler JSON calls only through a pointer; use a pointer"
	skippedKey     = "has the type %v, whose marshaler JSON does not call for a key; give that method a value receiver"
)

func (l *losses) check(p part) bool {
	switch {
	case l.certain != nil || (l.seen != nil && !isFirstVisit(l.seen, p.Value)):
		return false
	case p.isHidden():
		if !isEmpty(p.Value) {
			l.add(p, "", isHidden)
		}
		return false
	case p.isKey: // it becomes a string
		if !isPlainKey(p.Type()) {
			l.checkKey(p)
		}
		return false
	}
	if !p.untyped {
		l.noteDecoding(p)
	}
	switch {
	case p.plain && !p.isInlined() && (!p.untyped || p.Type() == timeType):
		return false
	case p.isSkipped() && !p.untyped && needsMarshaler(p):
		l.certain = fmt.Errorf("%s "+needsPointer, l.name(), p.Type())
		return false
	case p.isMarshaled():
		l.checkMarshaled(p)
		return false
	case p.Kind() == reflect.Struct:
		l.checkStruct(p)
	case p.untyped && isLargeInteger(p):
		l.add(p, "", isRounded)
	}
	return true
}

// checkKey checks a map's key whose type has methods.
func (l *losses) checkKey(p part) {
	l.needsDecoding = l.needsDecoding || !p.untyped
	switch {
	case len(p.marshalerAt) > 0:
		l.checkBeside(p, p.marshalerAt, "marshaler")
	case p.untyped || !p.isSkipped():
	case p.Kind() == reflect.String && marshaledText(p.Value) == p.String(): // JSON writes the same
	case !readsBackAsKey(p.Value):
		l.certain = fmt.Errorf("%s "+skippedKey, l.name(), p.Type())
	}
}

func readsBackAsKey(key reflect.Value) bool {
	m := reflect.MakeMap(reflect.MapOf(key.Type(), reflect.TypeFor[bool]()))
	m.SetMapIndex(key, reflect.ValueOf(true))
	back := readBack(m)
	return back.IsValid() && back.MapIndex(key).IsValid()
}

// noteDecoding is for a part whose type the decoder knows.
func (l *losses) noteDecoding(p part) {
	isInterface := p.Kind() == reflect.Interface
	if isInterface {
		l.outermost = len(l.path)
	}
	ownMethods := !p.plain && (p.marshals || p.unmarshals)
	if ownMethods || (isInterface && p.NumMethod() > 0 && !p.IsNil()) || (p.field != nil && p.field.unsettable) {
		l.needsDecoding = true
	}
}

// checkStruct checks a struct that JSON encodes field by field.
func (l *losses) checkStruct(p part) {
	switch {
	case p.hasInvisibleData() && p.isSkipped():
		l.add(p, "", fmt.Sprintf(needsPointer, p.Type()))
	case p.hasInvisibleData():
		l.add(p, "", fmt.Sprintf(isInvisible, p.Type()))
	case len(p.unmarshalerAt) > 0 && !p.untyped && !p.isInlined():
		l.checkBeside(p, p.unmarshalerAt, "unmarshaler")
	}
}

// checkMarshaled checks what JSON does with the result of a marshaler. It does not look at the parts
// of p, because they are the marshaler's business.
func (l *losses) checkMarshaled(p part) {
	switch {
	case len(p.marshalerAt) > 0:
		from := p.marshalerAt[0]
		l.checkBeside(p, []int{from}, "marshaler")
		l.take(step{name: "." + p.Type().Field(from).Name}, part{Value: p.Field(from), untyped: p.untyped})
	case p.untyped && hasLargeInteger(encoded(p.Value)):
		l.add(p, "", isRounded)
	case !p.untyped && !p.unmarshals && p.hasInvisibleData() && !bytes.Equal(encoded(p.Value), encoded(reflect.Zero(p.Type()))):
		l.add(p, "", fmt.Sprintf(isInvisible, p.Type()))
	}
}

// checkBeside checks the other fields of a struct that gets a method from the embedded field with
// this index sequence.
func (l *losses) checkBeside(p part, embedded []int, method string) {
	for _, f := range p.fields {
		n := min(len(embedded), len(f.Index))
		if slices.Equal(f.Index[:n], embedded[:n]) {
			continue
		}
		if v, err := p.FieldByIndexErr(f.Index); err == nil && !isEmpty(v) && !f.omits(v) {
			l.add(p, f.Name, fmt.Sprintf(isBesideMethod, method, p.Type().FieldByIndex(embedded).Name))
		}
	}
}

func (p part) hasInvisibleData() bool {
	return slices.ContainsFunc(p.invisible, func(i int) bool { return !isEmpty(p.Field(i)) })
}

// maxExact is the end of the integers that a float64 has without a gap.
const maxExact = 1 << 53

func isLargeInteger(p part) bool {
	switch {
	case p.field != nil && p.field.quoted:
		return false
	case p.CanInt():
		return p.Int() > maxExact || p.Int() < -maxExact
	case p.CanUint():
		return p.Uint() > maxExact
	}
	return p.Type() == reflect.TypeFor[json.Number]() && isLargeNumber(p.String())
}

// isLargeNumber is also true for a number that no float64 comes close to, which the decoder refuses.
func isLargeNumber(text string) bool {
	if strings.ContainsAny(text, ".eE") {
		_, err := strconv.ParseFloat(text, 64)
		return err != nil
	}
	n, _ := strconv.ParseInt(text, 10, 64) // the nearest int64 if it is out of range
	return n > maxExact || n < -maxExact
}

func hasLargeInteger(raw []byte) bool {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	for {
		token, err := d.Token()
		if n, ok := token.(json.Number); err != nil || (ok && isLargeNumber(string(n))) {
			return err == nil
		}
	}
}
