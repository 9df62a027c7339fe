package replkvcertmagic_test

import (
	"bytes"
	"errors"
	"io/fs"
	"path"
	"strings"
	"testing"

	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

var oldKey, newKey = strings.Repeat("1", 64), strings.Repeat("2", 64)

const mark = "qZ7vK1xW9pL3mB5t"

var secretFiles = []string{"certificates/ca/a.test/a.test.key", "acme/ca/users/u/u.key", "pki/authorities/local/root.key", "ocsp/a.test"}

func withKeys(t *testing.T, s kv.Store, keys string) *replkvcertmagic.Storage {
	storage := replkvcertmagic.New(s)
	if keys != "" {
		var err error
		storage.Cipher, err = encrypt.New(keys)
		check(t, err)
	}
	return storage
}

func storeMarks(t *testing.T, s *replkvcertmagic.Storage) {
	for _, name := range secretFiles {
		check(t, s.Store(t.Context(), name, []byte(mark)))
	}
}

func loadMarks(t *testing.T, s *replkvcertmagic.Storage) {
	t.Helper()
	for _, name := range secretFiles {
		content, err := s.Load(t.Context(), name)
		info, statErr := s.Stat(t.Context(), name)
		if string(content) != mark || info.Size != int64(len(mark)) {
			t.Errorf("Load and Stat of %s = %q, %+v, %v, want %q and size %d",
				name, content, info, errors.Join(err, statErr), mark, len(mark))
		}
	}
}

func TestEncryptionHidesFiles(t *testing.T) {
	for _, keys := range []string{"", newKey} {
		db := replkvtest.Open(t)
		storeMarks(t, withKeys(t, db, keys))
		var backup bytes.Buffer
		_, err := db.Backup(t.Context(), &backup)
		check(t, err)
		for item, err := range db.Scan(t.Context(), kv.Prefix("files/")) {
			check(t, err)
			if a, b := bytes.Contains(item.Value, []byte(mark)), strings.Contains(backup.String(), mark); a != (keys == "") || b != a {
				t.Errorf("with the keys %q, %s has the mark: %v, and a backup: %v", keys, item.Key, a, b)
			}
		}
	}
}

func TestWrongKeyIsNoMiss(t *testing.T) {
	for _, c := range [][2]string{{newKey, oldKey}, {newKey, ""}, {newKey, "plain," + oldKey}, {"", newKey}} {
		db := replkvtest.Open(t)
		right, wrong := withKeys(t, db, c[0]), withKeys(t, db, c[1])
		storeMarks(t, right)
		for _, name := range secretFiles {
			_, err := wrong.Load(t.Context(), name)
			if !errors.Is(err, kv.ErrUndecodable) || errors.Is(err, fs.ErrNotExist) || !wrong.Exists(t.Context(), name) || wrong.Store(t.Context(), name, nil) == nil {
				t.Errorf("%q: %s counts as missing, or can be replaced: %v", c, name, err)
			}
			if wrong.Delete(t.Context(), name) == nil || wrong.Delete(t.Context(), path.Dir(name)) == nil {
				t.Errorf("%q: %s can be deleted after Load has failed", c, name)
			}
		}
		loadMarks(t, right)
	}
}

// TestEncryptionRollout follows the README. In each step, servers with the earlier and the later
// keys share the files.
func TestEncryptionRollout(t *testing.T) {
	db := replkvtest.Open(t)
	before := withKeys(t, db, "")
	storeMarks(t, before)
	for _, keys := range []string{"plain," + oldKey, oldKey + ",plain", oldKey, oldKey + "," + newKey, newKey + "," + oldKey, newKey} {
		if !strings.Contains(keys, ",") {
			check(t, before.Reencrypt(t.Context()))
		}
		after := withKeys(t, db, keys)
		loadMarks(t, after)
		check(t, after.Store(t.Context(), secretFiles[0], []byte(mark)))
		loadMarks(t, before)
		before = after
	}
}
