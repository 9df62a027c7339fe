package failover

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/bench/load"
)

// keysPerCaller is how many keys each caller writes in turn.
const keysPerCaller = 64

// printer ensures that lines printed by different goroutines are not mixed up.
type printer struct{ mu sync.Mutex }

func (p *printer) line(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Printf(format+"\n", args...)
}

// member runs a member in its own process. It writes until it is told to stop, and prints a line
// for each write: "call <caller> <number> <begin> <end> <error>". It responds to each command on
// its standard input with one or more lines, the last of which begins with "answer":
//
//	status    role, leader, applied index
//	shutdown  calls Shutdown, and exits
//	stop      ends the load
//	dump      all items, by a linearizable scan: "item <key> <number>"
func member(o *options) error {
	cfg := o.member.Config(replkv.Config{ElectionTimeout: o.election})
	if o.logs {
		cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelInfo})).With("member", o.member.ID)
	}
	db, err := replkv.Open(cfg)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := db.Ready(ctx); err != nil {
		return err
	}
	var out printer
	out.line("ready")
	stop := load.Start(context.Background(), o.callers, writer(db, o, &out))
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		switch in.Text() {
		case "status":
			s := db.Status()
			leader := s.LeaderID
			if leader == "" {
				leader = "-"
			}
			out.line("answer %s %s %d", s.Role, leader, s.AppliedIndex)
		case "shutdown":
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			err := db.Shutdown(ctx)
			cancel()
			stop()
			out.line("answer %v", err)
			return nil
		case "stop":
			stop()
			out.line("answer ok")
		case "dump":
			dump(db, &out)
		}
	}
	return db.Close() // the parent process has exited
}

// writer returns an operation with which each caller writes its keys in turn, until the store is
// closed. The number in the value increases with every call, and continues to increase after the
// member is restarted.
func writer(db *replkv.DB, o *options, out *printer) func(context.Context, *load.Caller) error {
	calls := make([]uint64, o.callers)
	return func(ctx context.Context, c *load.Caller) error {
		number := o.generation<<32 + calls[c.Index]
		calls[c.Index]++
		value := make([]byte, max(8, o.value))
		binary.BigEndian.PutUint64(value, number)
		began := time.Now()
		_, err := db.Set(ctx, key(o.member.ID, c.Index, number), value)
		ended, text := time.Now(), "ok"
		if err != nil {
			text = fmt.Sprintf("%v: %v", replkv.OutcomeOf(err), err)
		}
		out.line("call %d %d %d %d %s", c.Index, number, began.UnixNano(), ended.UnixNano(), text)
		return db.Err()
	}
}

func key(id string, caller int, number uint64) string {
	return fmt.Sprintf("%s-%d-%02d", id, caller, number%keysPerCaller)
}

func dump(db *replkv.DB, out *printer) {
	hash := sha256.New()
	for item, err := range db.Scan(context.Background(), replkv.All()) {
		if err != nil {
			out.line("answer error: %v", err)
			return
		}
		fmt.Fprintln(hash, item.Key, item.Value, item.CreateRevision, item.ModRevision, item.Version)
		out.line("item %s %d", item.Key, binary.BigEndian.Uint64(item.Value))
	}
	out.line("answer %s", hex.EncodeToString(hash.Sum(nil)))
}
