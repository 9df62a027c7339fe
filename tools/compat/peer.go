package main

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// peerProtocol contains the RPCs, messages and enums of the protocol between members.
type peerProtocol map[protoreflect.FullName]protoreflect.Descriptor

func (p peerProtocol) addFile(file protoreflect.FileDescriptor) {
	for i := range file.Services().Len() {
		methods := file.Services().Get(i).Methods()
		for j := range methods.Len() {
			p[methods.Get(j).FullName()] = methods.Get(j)
		}
	}
	p.addTypes(file)
}

// scope is a file or a message.
type scope interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
}

func (p peerProtocol) addTypes(s scope) {
	for i := range s.Enums().Len() {
		p[s.Enums().Get(i).FullName()] = s.Enums().Get(i)
	}
	for i := range s.Messages().Len() {
		m := s.Messages().Get(i)
		p[m.FullName()] = m
		p.addTypes(m)
	}
}

// peerBreaks returns the changes that members of the two versions would notice in each other.
// Removing a message or an enum is no break in itself, because the RPCs and fields that used it are
// compared.
func peerBreaks(old, now peerProtocol) (out []change) {
	for _, name := range slices.Sorted(maps.Keys(old)) {
		switch was := old[name].(type) {
		case protoreflect.MethodDescriptor:
			is, ok := now[name].(protoreflect.MethodDescriptor)
			if !ok {
				out = append(out, change{name: string(name), text: "removed: peer rpc " + signature(was)})
			} else if signature(is) != signature(was) {
				out = append(out, change{text: "changed: peer rpc " + signature(was)})
			}
		case protoreflect.MessageDescriptor:
			if is, ok := now[name].(protoreflect.MessageDescriptor); ok {
				out = append(out, peerFieldBreaks(was, is)...)
			}
		case protoreflect.EnumDescriptor:
			if is, ok := now[name].(protoreflect.EnumDescriptor); ok {
				out = append(out, peerValueBreaks(was, is)...)
			}
		}
	}
	return out
}

// peerFieldBreaks requires that each field is unchanged, or that its number is reserved. A new name
// counts as a new meaning.
func peerFieldBreaks(old, now protoreflect.MessageDescriptor) (out []change) {
	for i := range old.Fields().Len() {
		was := old.Fields().Get(i)
		is := now.Fields().ByNumber(was.Number())
		field := fmt.Sprintf("peer field %s = %d (%s)", was.FullName(), was.Number(), fieldType(was))
		switch {
		case is == nil && !now.ReservedRanges().Has(was.Number()):
			out = append(out, change{text: "removed without reserving its number: " + field})
		case is != nil && (is.Name() != was.Name() || fieldType(is) != fieldType(was)):
			out = append(out, change{text: "changed: " + field})
		}
	}
	return out
}

// peerValueBreaks is like peerFieldBreaks, but a reserved value still needs an entry in the
// changelog. A member can ignore an unknown field, but not an unknown kind of request.
func peerValueBreaks(old, now protoreflect.EnumDescriptor) (out []change) {
	for i := range old.Values().Len() {
		was := old.Values().Get(i)
		is := now.Values().ByNumber(was.Number())
		name := valueName(was)
		value := fmt.Sprintf("peer value %s = %d", name, was.Number())
		switch {
		case is == nil && now.ReservedRanges().Has(was.Number()):
			out = append(out, change{name: name, text: "removed: " + value})
		case is == nil:
			out = append(out, change{text: "removed without reserving its number: " + value})
		case is.Name() != was.Name():
			out = append(out, change{text: "changed: " + value})
		}
	}
	return out
}
