package memory

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/archive"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv("MEMBER_DIR"); dir != "" {
		runMember(dir)
		return
	}
	m.Run()
}

// runMember opens a store as the README's programs do, and then answers each line of its input with
// one line.
func runMember(dir string) {
	cfg := replkv.Config{Dir: dir, Logger: slog.Default()}
	if cfg.Peers = os.Getenv("MEMBER_PEERS"); cfg.Peers != "" {
		cfg.ID = os.Getenv("MEMBER_ID") // all members share one host name
		cfg.Voters = 3
		cfg.Secret = os.Getenv("REPLKV_SECRET")
	}
	if dir := os.Getenv("MEMBER_ARCHIVE"); dir != "" {
		cfg.Archive.Bucket = archive.Dir(dir)
		cfg.Archive.RestoreEmpty = true
	}
	db, err := replkv.Open(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	if addr := os.Getenv("MEMBER_HTTPS"); addr != "" {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			log.Fatal(err)
		}
		go db.ServeHTTPS(l)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer, err := obey(db, lines.Text())
		if err != nil {
			log.Fatalf("%s: %v", lines.Text(), err)
		}
		fmt.Println(answer)
	}
}

// obey runs "set FIRST END SIZE TTL", "large CALLERS KIND", "blob READERS", "count", "leads", "backup" or
// "stop". The answer is a number of keys, callers, leaders or bytes.
func obey(db *replkv.DB, line string) (n int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	if err := db.Ready(ctx); err != nil {
		return 0, err
	}
	switch line {
	case "count":
		for _, err := range db.Scan(ctx, replkv.Prefix("sessions/")) {
			if n++; err != nil {
				return 0, err
			}
		}
		return n, nil
	case "leads":
		if s := db.Status(); s.LeaderID == s.ID {
			return 1, nil
		}
		return 0, nil
	case "stop":
		return 0, db.Shutdown(ctx)
	case "backup":
		var size counter
		_, err := db.Backup(ctx, &size)
		return int(size), err
	}
	if _, err := fmt.Sscanf(line, "blob %d", &n); err == nil {
		return n, putAndReadBlob(ctx, slices.Repeat([]replkv.KV{db}, 1+n))
	}
	var kind string
	if _, err := fmt.Sscanf(line, "large %d %s", &n, &kind); err == nil {
		return n, callLarge(ctx, slices.Repeat([]replkv.KV{db}, n), kind)
	}
	var first, end, size int
	var ttl time.Duration
	if _, err := fmt.Sscanf(line, "set %d %d %d %d", &first, &end, &size, &ttl); err != nil {
		return 0, err
	}
	var opts []replkv.SetOption
	if ttl > 0 {
		opts = append(opts, replkv.TTL(ttl))
	}
	w := replkv.NewBulkWriter(ctx, db)
	value := make([]byte, size)
	random := rand.NewChaCha8([32]byte{})
	for i := first; i < end; i++ { // the keys are in no order, and the values do not compress
		random.Read(value)
		if err := w.Set(fmt.Sprintf("sessions/%016x", uint64(i)*0x9e3779b97f4a7c15), value, opts...); err != nil {
			return 0, err
		}
	}
	return end - first, w.Flush()
}

// counter counts the bytes that are written to it.
type counter int

func (c *counter) Write(p []byte) (int, error) {
	*c += counter(len(p))
	return len(p), nil
}
