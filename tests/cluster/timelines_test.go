package cluster_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/cluster"
	"github.com/replkv/replkv/internal/testkit/membucket"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/internal/upkeep/archiver"
)

// archivedLater bootstraps a single member without an archive, and then restarts it with one. So the
// archive may have another cluster's data.
func archivedLater(t *testing.T, a archive.Config) *Cluster {
	var present archive.Config
	c := NewCluster(t, 1, WithConfig(func(_ int, cfg *replkv.Config) { cfg.Archive = present }))
	c.Stop(0)
	present = a
	c.Restart(0)
	c.WaitReady()
	return c
}

// The second cluster has the same ID, members, indexes and terms as the first.
func TestRefoundedClusterGetsOwnTimeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		var clusters []*Cluster
		for keys := range 2 {
			c := archivedLater(t, archive.Config{Bucket: b})
			c.writeRound(keys+1, 10)
			c.archived()
			clusters = append(clusters, c)
		}
		timelines(t, b, 2)
		for _, c := range clusters {
			s := c.archived()
			wantRefused(t, archive.Source{Bucket: b}, archive.ErrFork, s.Timeline)
			c.wantRestored(archive.Source{Bucket: b, Timeline: s.Timeline}, s.Newest.Revision)
		}
	})
}

func TestArchiveOutlivesItsMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 1, manual, archivedTo(b))
		c.archived()
		added := c.in.Add()
		if err := c.in.Open(added); err != nil {
			t.Fatal(err)
		}
		c.wait("the new voter", func() bool {
			s := c.DB(0).Status()
			return len(s.Members) == 2 && !s.Members[0].Nonvoter && !s.Members[1].Nonvoter
		})
		time.Sleep(5 * time.Second)
		if err := c.in.Remove(added, 0); err != nil {
			t.Fatal(err)
		}
		rev := c.writeRound(1, 10)
		c.archived()
		timelines(t, b, 1)
		c.wantRestored(archive.Source{Bucket: b}, rev)
	})
}

// disposable runs a member on a new disk, sets a key, and shuts it down. It returns the keys that
// it found.
func disposable(t *testing.T, a archive.Config, key string, stay time.Duration) (found []string, rev replkv.Revision) {
	t.Helper()
	cfg := cluster.InMemory()
	cfg.Archive, cfg.Archive.RestoreEmpty = a, true
	db, err := replkv.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for item, err := range db.Scan(t.Context(), replkv.All()) {
		if err != nil {
			t.Fatal(err)
		}
		found = append(found, item.Key)
	}
	time.Sleep(time.Second)
	if rev, err = db.Set(t.Context(), key, nil); err != nil {
		t.Fatal(err)
	}
	time.Sleep(stay)
	if err := db.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	return found, rev
}

func TestRestoreEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		a := archive.Config{Bucket: b, Retention: time.Minute}
		keys := strings.Split("abcdefgh", "")
		var revs []replkv.Revision
		run := func(i int, stay time.Duration) {
			found, rev := disposable(t, a, keys[i], stay)
			if revs = append(revs, rev); !slices.Equal(found, keys[:i]) {
				t.Fatalf("run %d has found %q", i, found)
			}
		}
		for i := range 3 {
			run(i, 0)
		}
		if list := timelines(t, b, 3); !list[0].Continued || list[2].Continued || list[2].Parent != list[1].Name || list[2].Origin.Revision != revs[1] {
			t.Errorf("the lineage is %+v", list)
		}
		if got, err := cluster.RestoreArchive(t.Context(), archive.Source{Bucket: b, Revision: revs[0]}); err != nil || len(got.Items) != 1 {
			t.Errorf("the grandparent has %v with the error %v", got.Items, err)
		}
		wantRefused(t, archive.Source{Bucket: b, Revision: revs[0] + 1}, archive.ErrNoPoint, "gap", "the cluster that was restored")
		// Each run adds a base, because the last one is older than half the retention. The
		// retention counts from the last of those, and reaches back into the third run from the
		// end.
		for i := 3; i < len(keys); i++ {
			run(i, 25*time.Second)
		}
		if timelines(t, b, 3); len(b.Names(".json")) != 3 {
			t.Errorf("claims are left: %q", b.Names(".json"))
		}

		b.SetFaults(func(string, string) membucket.Fault { return membucket.Fail })
		cfg := cluster.InMemory()
		cfg.Archive = archive.Config{Bucket: b, RestoreEmpty: true}
		if _, err := replkv.Open(cfg); !errors.Is(err, membucket.ErrFault) {
			t.Errorf("Open with an archive that cannot be listed: %v", err)
		}
		cfg.Archive.Bucket = archive.Dir(filepath.Join(t.TempDir(), "not mounted"))
		if _, err := replkv.Open(cfg); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Open with a missing directory: %v", err)
		}
	})
}

// After a restore to an earlier point, nobody but the operator knows which branch counts.
func TestForkIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 1, patient(2*time.Second), archivedTo(b))
		old := c.archived().Timeline
		good, bad := c.writeRound(1, 10), c.writeRound(2, 10)
		c.archived()
		cfg := cluster.InMemory()
		cfg.Archive = archive.Config{Bucket: b, Retention: time.Minute}
		if _, err := replkv.RestoreArchive(t.Context(), cfg, archive.Source{Bucket: b, Revision: good}); err != nil {
			t.Fatal(err)
		}
		db, err := replkv.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		for range 15 {
			if _, err := db.Set(t.Context(), "new", nil); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second)
		}
		branch := db.Status().Archive.Timeline
		wantRefused(t, archive.Source{Bucket: b}, archive.ErrFork, old, branch)
		c.wantRestored(archive.Source{Bucket: b, Timeline: old}, bad)
		c.wantRestored(archive.Source{Bucket: b, Timeline: branch, Revision: good}, good)
		wantRefused(t, archive.Source{Bucket: b, Timeline: branch, Revision: bad}, archive.ErrNoPoint)
	})
}

// shifted is a cipher that only begins each stream with its key.
type shifted byte

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

func (k shifted) Encrypt(w io.Writer) (io.WriteCloser, error) {
	_, err := w.Write([]byte{byte(k)})
	return nopCloser{w}, err
}

func (k shifted) KeyID() string { return string(rune(k)) }

func (k shifted) Decrypt(r io.Reader) (io.Reader, error) {
	var first [1]byte
	if _, err := io.ReadFull(r, first[:]); err != nil || first[0] != byte(k) {
		return nil, errors.Join(err, errors.New("wrong key"))
	}
	return r, nil
}

func TestDamagedArchive(t *testing.T) {
	sweep.Heavy(t)
	synctest.Test(t, func(t *testing.T) {
		fill := func(b *membucket.Bucket) (c *Cluster, revs []replkv.Revision) {
			c = NewCluster(t, 1, WithConfig(func(_ int, cfg *replkv.Config) { cfg.Archive = archive.Config{Bucket: b, Cipher: shifted(1)} }))
			for range 4 {
				c.archived()
				time.Sleep(5 * time.Second)
				revs = append(revs, c.writeRound(1, 100))
			}
			c.archived()
			return c, revs
		}
		intact, other := &membucket.Bucket{}, &membucket.Bucket{}
		c, revs := fill(intact)
		fill(other)
		chunks, foreign := intact.Names(".chunk.enc"), other.Names(".chunk.enc")
		before, victim, after := chunks[len(chunks)-3], chunks[len(chunks)-2], chunks[len(chunks)-1]
		good := c.wantRestored(archive.Source{Bucket: intact, Cipher: shifted(1), Revision: revs[1]}, revs[1]).Point
		newest := "the newest point that can be restored is " + good.String()
		content := intact.Read(victim)
		for name, d := range map[string]struct {
			damage func(b *membucket.Bucket)
			names  string
		}{
			"missing":   {func(b *membucket.Bucket) { b.Write(victim, nil) }, before},
			"empty":     {func(b *membucket.Bucket) { b.Write(victim, []byte{}) }, victim},
			"truncated": {func(b *membucket.Bucket) { b.Write(victim, content[:len(content)-1]) }, victim},
			"extended":  {func(b *membucket.Bucket) { b.Write(victim, append(intact.Read(victim), 0)) }, victim},
			"flipped": {func(b *membucket.Bucket) {
				flipped := intact.Read(victim)
				flipped[len(flipped)-20] ^= 1
				b.Write(victim, flipped)
			}, victim},
			"reordered": {func(b *membucket.Bucket) { b.Write(victim, intact.Read(after)); b.Write(after, content) }, victim},
			"foreign":   {func(b *membucket.Bucket) { b.Write(victim, other.Read(foreign[len(foreign)-2])) }, victim},
		} {
			t.Log(name)
			b := intact.Clone()
			d.damage(b)
			wantRefused(t, archive.Source{Bucket: b, Cipher: shifted(1)}, archive.ErrNoPoint, d.names, newest)
			wantRefused(t, archive.Source{Bucket: b, Cipher: shifted(1), Revision: revs[2]}, archive.ErrNoPoint, d.names, newest)
			c.wantRestored(archive.Source{Bucket: b, Cipher: shifted(1), Revision: revs[1]}, revs[1])
		}

		wantRefused(t, archive.Source{Bucket: intact}, archive.ErrNoPoint, ".base.enc", "no key was given", "nothing can be restored")
		wantRefused(t, archive.Source{Bucket: intact, Cipher: shifted(2), Time: good.Time}, archive.ErrNoPoint, ".enc", "wrong key", "nothing can be restored")
		for _, damage := range []func(string) []byte{
			func(string) []byte { return nil },
			func(name string) []byte { return intact.Read(name)[:500] },
			func(string) []byte { return other.Read(other.Names(".base.enc")[0]) },
		} {
			b := intact.Clone()
			for _, name := range b.Names(".base.enc") {
				b.Write(name, damage(name))
			}
			wantRefused(t, archive.Source{Bucket: b, Cipher: shifted(1)}, archive.ErrNoPoint, "base", "nothing can be restored")
		}

		calls := map[string]int{}
		intact.SetFaults(func(verb, name string) membucket.Fault {
			if calls[name]++; verb == "get" {
				return []membucket.Fault{membucket.None, membucket.LoseAnswer, membucket.Hang}[calls[name]%3]
			}
			return membucket.None
		})
		c.wantRestored(archive.Source{Bucket: intact, Cipher: shifted(1)}, revs[3])
	})
}

func TestOlderBaseStandsIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := smallArchive(t, 1, archive.Config{Bucket: b, Retention: time.Minute})
		c.writeRound(2, 10)
		c.wait("a base with the write", func() bool { time.Sleep(time.Second); return c.archived().Base.Revision > 1 })
		rev := c.writeRound(1, 10)
		c.archived()
		bases := b.Names(".base")
		b.Write(bases[len(bases)-1], []byte("damaged"))
		c.wantRestored(archive.Source{Bucket: b}, rev)
		b = b.Clone()
		for _, name := range b.Names(".sha256") {
			b.Write(name, nil)
		}
		c.wantRestored(archive.Source{Bucket: b}, rev)
	})
}

func TestEmptiedArchiveIsFilledAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 1, archivedTo(b))
		time.Sleep(10 * time.Second)
		for _, name := range b.Names("") {
			b.Write(name, nil)
		}
		rev := c.writeRound(1, 10)
		time.Sleep(20 * time.Second)
		c.wantRestored(archive.Source{Bucket: b}, rev)
	})
}

func TestNewKeyGetsBase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := archive.Config{Bucket: &membucket.Bucket{}}
		c := NewCluster(t, 1, WithConfig(func(_ int, cfg *replkv.Config) { cfg.Archive = a }))
		rev := c.writeRound(1, 10)
		for _, a.Cipher = range []archive.Cipher{shifted(1), shifted(2)} {
			c.Stop(0)
			c.Restart(0)
			time.Sleep(5 * time.Second)
			if c.wantRestored(archive.Source{Bucket: a.Bucket, Cipher: a.Cipher}, rev); !timelines(t, a.Bucket, 1)[0].Encrypted {
				t.Error("the newest base is not encrypted")
			}
		}
	})
}

// TestRestoreChecksWholeChunk gives a chunk the name of another hash chain, as if its writer's
// state had differed.
func TestRestoreChecksWholeChunk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &membucket.Bucket{}
		c := NewCluster(t, 1, archivedTo(b))
		c.archived()
		time.Sleep(5 * time.Second)
		inside := c.writeRound(1, 10)
		c.writeRound(1, 10)
		c.archived()
		c.wantRestored(archive.Source{Bucket: b, Revision: inside}, inside)

		name := slices.Max(b.Names(".chunk"))
		fields := strings.Split(name, "_")
		fields[8] = strings.Repeat("1", 16)
		forged := strings.Join(fields, "_")
		r, err := archiver.Decompress(bytes.NewReader(b.Read(name)))
		content, readErr := io.ReadAll(r)
		if err != nil || readErr != nil {
			t.Fatalf("Decompress of the chunk returned %v and reading it returned %v, want no errors", err, readErr)
		}
		content = bytes.Replace(content, []byte(name), []byte(forged), 1)
		sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
		for rest, n := content, 8+2+len(name)+8; ; n = 21 + int(binary.BigEndian.Uint32(rest[17:])) { // see docs/internals/archive.md
			sum.Write(rest[:n])
			sum.Sum(rest[n:n])
			if rest = rest[n+4:]; len(rest) == 0 {
				break
			}
		}
		b = b.Clone()
		b.Write(name, nil)
		b.Write(forged, content)
		wantRefused(t, archive.Source{Bucket: b, Revision: inside}, archive.ErrNoPoint, "another hash chain")
	})
}
