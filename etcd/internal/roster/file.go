package roster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/replkv/replkv"
)

// fileContent is the JSON object in the roster's file. The file has one more field at its end, Sum,
// which is the CRC-32C of the bytes before it. Release v0.1.0 skips the field, and writes the file
// without it.
type fileContent struct {
	Entries table
	Members []replkv.Member // the store's members, for use before it is open
	// Advertised is the last value of --initial-advertise-peer-urls. A different one means that the
	// member has moved.
	Advertised []string
}

const sumField = `,"Sum":`

func appendSum(fields []byte) []byte {
	return fmt.Appendf(fields, `%s"%08x"}`, sumField, crc32.Checksum(fields, crc32.MakeTable(crc32.Castagnoli)))
}

func (s *fileContent) encode() ([]byte, error) {
	b, err := json.Marshal(s)
	return appendSum(bytes.TrimSuffix(b, []byte("}"))), err
}

func (s *fileContent) decode(b []byte) error {
	if i := bytes.LastIndex(b, []byte(sumField)); i >= 0 && !bytes.Equal(appendSum(b[:i:i]), b) {
		return errors.New("the checksum does not match")
	}
	if err := json.Unmarshal(b, s); err != nil {
		return err
	}
	return s.Entries.check()
}
