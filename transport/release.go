package transport

import (
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/replkv/replkv/kv"
)

// keyRelease is the metadata key of a Release. It accompanies every identity. It is a separate key
// because releases of format 1 ignore unknown keys, but refuse an identity with more fields.
const keyRelease = keyPrefix + "release"

// Release describes the code that a member runs. It is zero for a member that does not send it,
// which knows format 1 at most.
type Release struct {
	Format  kv.Format // the newest format that it knows
	Version string    // for operators; may be ""
}

// maxVersionBytes limits the length of Release.Version.
const maxVersionBytes = 128

// encode returns "format;version". Later releases may append further fields.
func (r Release) encode() string { return fmt.Sprintf("%d;%s", r.Format, r.Version) }

func validVersion(v string) bool { return len(v) <= maxVersionBytes && ValidAddr(v) }

func parseRelease(md metadata.MD) (Release, error) {
	values := md[keyRelease]
	if len(values) == 0 {
		return Release{}, nil
	}
	number, rest, _ := strings.Cut(values[0], ";")
	version, _, _ := strings.Cut(rest, ";")
	format, err := strconv.ParseUint(number, 10, 32)
	if len(values) > 1 || err != nil || !validVersion(version) {
		return Release{}, fmt.Errorf("metadata %s: want one value with a format and a version, got %.200q", keyRelease, values)
	}
	return Release{kv.Format(format), version}, nil
}
