// Package wal finds out how far etcd's log goes. etcd's own reader would add its raft to every
// program that serves the API.
package wal

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// A file is a sequence of frames: 8 bytes with the lengths of a record and of its padding, and then
// both. These are the numbers of the fields in a record, and in the raft entry that one of the type
// entryRecord contains.
const (
	recordType, recordData = 1, 3
	entryIndex, entryData  = 3, 4
	entryRecord            = 2
)

// CountAfter returns how many entries above the index have a command, in the log in dir.
func CountAfter(dir string, index uint64) (int, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	var later []uint64
	found := false
	for _, f := range files { // their names sort by age
		if !strings.HasSuffix(f.Name(), ".wal") {
			continue
		}
		found = true
		err := entries(filepath.Join(dir, f.Name()), func(i uint64, command bool) {
			for len(later) > 0 && later[len(later)-1] >= i { // a new leader has replaced them
				later = later[:len(later)-1]
			}
			if command && i > index {
				later = append(later, i)
			}
		})
		if err != nil {
			return 0, fmt.Errorf("%s: %w", filepath.Join(dir, f.Name()), err)
		}
	}
	if !found {
		return 0, fmt.Errorf("%s has no log", dir)
	}
	return len(later), nil
}

var errDamaged = errors.New("a record is damaged or incomplete")

func entries(name string, each func(index uint64, command bool)) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	for r := bufio.NewReader(f); ; {
		var lengths uint64
		if err := binary.Read(r, binary.LittleEndian, &lengths); errors.Is(err, io.EOF) || (err == nil && lengths == 0) { // the rest is preallocated
			return nil
		} else if err != nil {
			return err
		}
		size, padding := int64(lengths&(1<<56-1)), int64(lengths>>56&7)
		frame, err := io.ReadAll(io.LimitReader(r, size+padding))
		if err != nil || int64(len(frame)) < size+padding {
			return errors.Join(errDamaged, err)
		}
		kind, data, ok := fields(frame[:size], recordType, recordData)
		if !ok {
			return errDamaged
		}
		if kind != entryRecord {
			continue
		}
		index, command, ok := fields(data, entryIndex, entryData)
		if !ok {
			return errDamaged
		}
		each(index, len(command) > 0)
	}
}

// fields returns two fields of a protobuf message.
func fields(b []byte, numberField, bytesField protowire.Number) (number uint64, bytes []byte, ok bool) {
	for len(b) > 0 {
		field, kind, tag := protowire.ConsumeTag(b)
		if tag < 0 {
			return 0, nil, false
		}
		n := protowire.ConsumeFieldValue(field, kind, b[tag:])
		switch {
		case n < 0:
			return 0, nil, false
		case field == numberField && kind == protowire.VarintType:
			number, _ = protowire.ConsumeVarint(b[tag:])
		case field == bytesField && kind == protowire.BytesType:
			bytes, _ = protowire.ConsumeBytes(b[tag:])
		}
		b = b[tag+n:]
	}
	return number, bytes, true
}
