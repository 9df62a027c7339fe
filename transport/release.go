package transport

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/replkv/replkv/kv"
)

// keyRelease is the metadata key of a Release. It accompanies every identity.
const keyRelease = keyPrefix + "release"

// Release describes the code that a member runs. It is zero for a member that does not send it.
type Release struct {
	Format  kv.Format // the newest format that it knows
	Version string    // for operators; may be ""
}

// maxVersionBytes limits the length of Release.Version.
const maxVersionBytes = 128

// encode returns "format;version", and ";lineage" unless that is zero. Later releases may append
// further fields.
func (r Release) encode(lineage [16]byte) string {
	if lineage == [16]byte{} {
		return fmt.Sprintf("%d;%s", r.Format, r.Version)
	}
	return fmt.Sprintf("%d;%s;%x", r.Format, r.Version, lineage)
}

func validVersion(v string) bool { return len(v) <= maxVersionBytes && ValidAddr(v) }

func parseRelease(md metadata.MD) (r Release, lineage [16]byte, err error) {
	values := md[keyRelease]
	if len(values) == 0 {
		return r, lineage, nil
	}
	number, rest, _ := strings.Cut(values[0], ";")
	version, rest, _ := strings.Cut(rest, ";")
	format, err := strconv.ParseUint(number, 10, 32)
	if len(values) > 1 || err != nil || !validVersion(version) {
		return r, lineage, fmt.Errorf("metadata %s: want one value with a format and a version, got %.200q", keyRelease, values)
	}
	if digits, _, _ := strings.Cut(rest, ";"); len(digits) == 2*len(lineage) {
		if _, err := hex.Decode(lineage[:], []byte(digits)); err != nil {
			return r, lineage, fmt.Errorf("metadata %s: lineage: %w", keyRelease, err)
		}
	}
	return Release{kv.Format(format), version}, lineage, nil
}
