package datadir

import (
	"fmt"

	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/store/disk"
)

// Owner is the member that a directory belongs to. It lets a program start that member without the
// settings that created the directory.
type Owner struct {
	ID        string
	Cluster   [16]byte // zero until the member has joined
	TokenHash [16]byte
	// Begun is true once the member has bootstrapped or joined its cluster. Config.First no longer
	// matters then.
	Begun bool
	// Abandoned is true if the next Open or restore empties the directory. See Dir.Abandon and
	// Dir.MoveAside.
	Abandoned bool
}

// ReadOwner reads the identity in dir, without locking it. If there is none, the error wraps
// fs.ErrNotExist.
func ReadOwner(fs disk.FS, dir string) (Owner, error) {
	name := fs.PathJoin(dir, identityName)
	b, err := disk.ReadFile(fs, name, maxIdentityBytes)
	if err != nil {
		return Owner{}, err
	}
	d, err := decodeRecord(b)
	if err != nil {
		return Owner{}, fmt.Errorf("%s: %w", name, err)
	}
	replacing, err := (&Config{FS: fs, Dir: dir}).copies(replacingPrefix)
	if err != nil {
		return Owner{}, err
	}
	return Owner{
		ID:        d.id,
		Cluster:   d.cluster,
		TokenHash: d.token,
		Begun:     d.begun,
		Abandoned: d.refused == abandoned || len(replacing) > 0,
	}, nil
}

// IsMemberFile reports whether a file of this name shows that a member has used a directory, or
// that a restore into it has begun.
func IsMemberFile(name string) bool {
	return name == identityName || name == stateName || name == floorName || name == bootstrapName
}

// IsHarmless reports whether a directory with a file of this name still counts as empty.
func IsHarmless(name string) bool {
	return name == "LOCK" || isReplacedCopy(name) || name == identityName+".tmp" || input.IsStray(name)
}
