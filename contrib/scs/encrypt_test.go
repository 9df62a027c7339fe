package replkvscs_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	replkvscs "github.com/replkv/replkv/contrib/scs"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

var oldKey, newKey = strings.Repeat("1", 64), strings.Repeat("2", 64)

func withKeys(t *testing.T, s kv.KV, keys string) *replkvscs.Store {
	store := replkvscs.New(s)
	if keys != "" {
		var err error
		store.Cipher, err = encrypt.New(keys)
		check(t, err)
	}
	return store
}

func TestEncryptionHidesTokensAndData(t *testing.T) {
	const token, ended, data = "qZ7vK1xW9pL3mB5t", "Tu3Ea5Io7Mk9Vb1z", "Hs8Jd2Fg6Yc4Nr0e"
	for _, keys := range []string{"", newKey} {
		db := replkvtest.Open(t)
		s := withKeys(t, db, keys)
		check(t, errors.Join(s.Commit(token, []byte(data), time.Now().Add(day)), s.Delete(ended)))
		var listed, backup bytes.Buffer
		for item, err := range db.Scan(t.Context(), kv.All()) {
			check(t, err)
			fmt.Fprintf(&listed, "%s=%s\n", item.Key, item.Value)
			if _, found, _ := s.Find(item.Key); found && keys != "" {
				t.Errorf("the key %s works as a token", item.Key)
			}
		}
		_, err := db.Backup(t.Context(), &backup)
		check(t, err)
		for _, mark := range []string{token, ended, data} {
			if a, b := strings.Contains(listed.String(), mark), strings.Contains(backup.String(), mark); a != (keys == "") || b != a {
				t.Errorf("with the keys %q, %s is in the store: %v, and in a backup: %v", keys, mark, a, b)
			}
		}
	}
}

func TestWrongKeyIsNoMiss(t *testing.T) {
	for _, c := range []struct {
		writer, reader string
		want           error
	}{{newKey, oldKey, encrypt.ErrWrongKey}, {newKey, "", encrypt.ErrWrongKey}, {newKey, "plain," + oldKey, encrypt.ErrWrongKey}, {"", newKey, encrypt.ErrNotEncrypted}} {
		db := replkvtest.Open(t)
		writer, reader := withKeys(t, db, c.writer), withKeys(t, db, c.reader)
		check(t, writer.Commit("a", []byte{1}, time.Now().Add(day)))
		_, _, find := reader.Find("a")
		_, all := reader.All()
		for _, err := range []error{find, all, reader.Delete("a")} {
			if !errors.Is(err, c.want) {
				t.Errorf("Find, All or Delete with keys %q of a session written with %q returned %v, want %v",
					c.reader, c.writer, err, c.want)
			}
		}
		has(t, writer, "map[a:[1]]")
	}
}

// TestEncryptionRollout follows the README. In each step, replicas with the earlier and the later
// keys share the sessions.
func TestEncryptionRollout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := replkvtest.Open(t)
		before := withKeys(t, db, "")
		for i, keys := range []string{"plain," + oldKey, oldKey + ",plain", oldKey, oldKey + "," + newKey, newKey + "," + oldKey, newKey} {
			if !strings.Contains(keys, ",") {
				time.Sleep(time.Minute) // the lifetime of a session
			}
			after, end := withKeys(t, db, keys), time.Now().Add(time.Minute)
			for j, pair := range [][2]*replkvscs.Store{{before, after}, {after, before}} {
				one, other := pair[0], pair[1]
				ended := fmt.Sprint("ended", i, j)
				check(t, errors.Join(one.Commit("a", []byte{1}, end), other.Commit("a", []byte{2}, end),
					one.Commit(ended, nil, end), other.Delete(ended), one.Commit(ended, nil, end)))
				has(t, one, "map[a:[2]]", ended)
				has(t, other, "map[a:[2]]", ended)
			}
			before = after
		}
	})
}
