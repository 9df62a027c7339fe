package kv_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

// This file tests that a client's Update takes its revision from its first read.

// firstReads are the ways in which a function can begin. Each one covers the key "a".
var firstReads = map[string]func(*kv.Tx) error{
	"Get":     func(tx *kv.Tx) error { return errOnly(tx.Get("a")) },
	"GetMany": func(tx *kv.Tx) error { return errOnly(tx.GetMany("0", "a")) },
	"Count":   func(tx *kv.Tx) error { return errOnly(tx.Count(kv.Prefix("a"))) },
	"a Scan that is broken off": func(tx *kv.Tx) error {
		for _, err := range tx.Scan(kv.Prefix("a")) {
			return err
		}
		return nil
	},
	"Revision": func(tx *kv.Tx) error {
		tx.Revision()
		return errOnly(tx.Get("a"))
	},
}

func TestFirstReadFixesTheRevision(t *testing.T) {
	for name, read := range firstReads {
		for _, exists := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", exists), func(t *testing.T) {
				onBoth(t, func(t *testing.T, s kv.KV) {
					ctx := t.Context()
					if exists {
						must(t, errOnly(s.Set(ctx, "a", nil)))
					}
					began, err := s.Set(ctx, "b", []byte("old"))
					must(t, err)
					var seen []string
					must(t, errOnly(s.Update(ctx, func(tx *kv.Tx) error {
						if err := read(tx); err != nil && !errors.Is(err, kv.ErrNotFound) {
							return err
						}
						if seen == nil {
							must(t, errOnly(s.Txn(ctx, kv.Txn{Then: []kv.Op{kv.SetOp("a", nil), kv.SetOp("b", []byte("new"))}})))
						}
						b, err := tx.Get("b")
						seen = append(seen, fmt.Sprintf("%s at %d", b.Value, tx.Revision()-began))
						return errors.Join(err, tx.Set("c", nil))
					})))
					if want := []string{"old at 0", "new at 1"}; !slices.Equal(seen, want) {
						t.Errorf("the runs saw %q, want %q", seen, want)
					}
				})
			})
		}
	}
}

func TestFirstReadSeesWritesOfOtherMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := replkvtest.NewCluster(t, 3)
		leader := cluster.Leader()
		behind := (leader + 1) % 3
		c := cluster.Client(behind)
		cluster.Delay(leader, behind, 100*time.Millisecond)
		reads := map[string]func(*kv.Tx) error{"nothing": func(*kv.Tx) error { return nil }}
		maps.Copy(reads, firstReads)
		for name, read := range reads {
			written, err := cluster.DB(leader).Set(t.Context(), "a", nil)
			must(t, err)
			if rev, err := c.Update(t.Context(), read); rev != written || err != nil {
				t.Errorf("%s: Update returned %d, %v; want %d", name, rev, err, written)
			}
		}
	})
}

func TestUpdateWithoutARevisionFails(t *testing.T) {
	endings := map[string]func(*kv.Tx) error{
		"writes":           func(tx *kv.Tx) error { return tx.Set("c", nil) },
		"writes nothing":   func(*kv.Tx) error { return nil },
		"has its own idea": func(*kv.Tx) error { return kv.ErrNotFound },
	}
	for name, read := range firstReads {
		for ending, end := range endings {
			synctest.Test(t, func(t *testing.T) {
				cluster := replkvtest.NewCluster(t, 1)
				c := cluster.Client()
				cluster.Crash(0)
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				_, err := c.Update(ctx, func(tx *kv.Tx) error {
					failed := read(tx)
					cluster.Restart(0)
					must(t, c.Ready(ctx))
					if _, again := tx.Get("b"); failed == nil || again == nil || errors.Is(again, kv.ErrNotFound) || tx.Revision() != 0 {
						t.Errorf("%s: the reads returned %v and %v, at revision %d", name, failed, again, tx.Revision())
					}
					return end(tx)
				})
				if !errors.Is(err, kv.ErrNoLeader) || kv.OutcomeOf(err) != kv.OutcomeNotDone {
					t.Errorf("a function that ignores the error of %s and %s: Update returned %v, want ErrNoLeader", name, ending, err)
				}
				if n, err := c.Count(ctx, kv.All()); n != 0 || err != nil {
					t.Errorf("%s: the store has %d keys: %v", name, n, err)
				}
			})
		}
	}
}

func TestRefusedCallerCannotIgnoreTheRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clientWithRights(t, replkvtest.Open(t), func(_ context.Context, a kv.Access) error {
			if a.Kind == kv.AccessRead {
				return errors.New("write only")
			}
			return nil
		})
		for name, read := range firstReads {
			_, err := c.Update(t.Context(), func(tx *kv.Tx) error {
				read(tx)
				return tx.Set("c", nil)
			})
			if !errors.Is(err, kv.ErrPermissionDenied) {
				t.Errorf("%s: Update returned %v, want ErrPermissionDenied", name, err)
			}
		}
	})
}

func TestUpdateReturnsTheWrappedErrorOfItsFirstRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := replkvtest.NewCluster(t, 1)
		c := cluster.Client()
		cluster.Crash(0)
		var wrapped error
		_, err := c.Update(t.Context(), func(tx *kv.Tx) error {
			wrapped = fmt.Errorf("load a: %w", errOnly(tx.Get("a")))
			return wrapped
		})
		if err != wrapped {
			t.Errorf("Update returned %v, want %v", err, wrapped)
		}
		c.Close()
		if _, err := c.Update(t.Context(), func(*kv.Tx) error { return errors.New("the function has run") }); !errors.Is(err, kv.ErrClosed) {
			t.Errorf("Update on a closed client returned %v, want ErrClosed", err)
		}
	})
}

func TestFirstReadWorksWhereATxnIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := replkvtest.Open(t)
		for _, key := range []string{"a", "b"} {
			must(t, errOnly(db.Set(ctx, key, []byte(strings.Repeat("x", 600<<10)))))
		}
		for name, refuses := range map[string]func(kv.Access) bool{
			"too much for a Txn": func(kv.Access) bool { return false },
			"a rule against Txn": func(a kv.Access) bool { return a.Op == "Txn" },
			"a private key":      func(a kv.Access) bool { return slices.Contains(a.Ranges, kv.Key("private")) },
		} {
			c := clientWithRights(t, db, func(_ context.Context, a kv.Access) error {
				if refuses(a) {
					return errors.New("refused")
				}
				return nil
			})
			_, err := c.Update(ctx, func(tx *kv.Tx) error {
				if name == "a private key" {
					refused[kv.Item](t, kv.ErrPermissionDenied)(tx.Get("private"))
				}
				items, err := tx.GetMany("a", "b")
				if len(items) != 2 {
					t.Errorf("%s: GetMany returned %d items, want 2", name, len(items))
				}
				return err
			})
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestFirstScanKeepsItsRevisionOnAnotherMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := replkvtest.NewCluster(t, 3)
		leader := cluster.Leader()
		first := (leader + 1) % 3
		db := cluster.DB(leader)
		fillTeam(t, db, 0)
		began, err := db.Revision(t.Context())
		must(t, err)
		n := 0
		rev, err := cluster.Client(first, leader).Update(t.Context(), func(tx *kv.Tx) error {
			for item, err := range tx.Scan(kv.Prefix("users/")) {
				if err != nil || item.ModRevision > began {
					return fmt.Errorf("item %d has revision %d: %v", n, item.ModRevision, err)
				}
				if n == 0 {
					cluster.Crash(first)
					fillTeam(t, db, 1)
				}
				n++
			}
			return nil
		})
		if rev != began || n != teamSize || err != nil {
			t.Errorf("Update read %d items and returned %d, %v; want %d items at %d", n, rev, err, teamSize, began)
		}
	})
}
