//go:build full

package peak

import (
	"bufio"
	"context"
	"log"
	"log/slog"
	"net/http"
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
)

const (
	processors     = 2
	busyGoroutines = 32
	// minLatency is the mean wait for a processor that proves the peak. The usual wait is about
	// 300 ms.
	minLatency = 50 * time.Millisecond
)

func TestMain(m *testing.M) {
	if secret := os.Getenv("REPLKV_PEAK_SECRET"); secret != "" {
		cfg := replkv.Config{ID: os.Args[1], Dir: os.Args[2], Peers: os.Args[3], Voters: 3, Secret: secret, Logger: slog.Default()}
		if err := runMember(cfg, os.Args[4]); err != nil {
			log.Fatal(err)
		}
		return
	}
	m.Run()
}

// runMember is the application. It executes the commands on its standard input, and confirms each
// one.
func runMember(cfg replkv.Config, probes string) error {
	ctx, out := context.Background(), reporter{os.Stdout, cfg.ID}
	db, err := replkv.Open(cfg)
	if err != nil {
		return err
	}
	go func() { log.Fatal(http.ListenAndServe(probes, db.HealthHandler())) }()
	if err := db.Ready(ctx); err != nil {
		return err
	}
	c, err := client.Dial(client.Config{Endpoints: []string{db.Status().Addr}, Secret: cfg.Secret})
	if err != nil {
		return err
	}
	all := users{newUser(os.Stdout, cfg.ID+"/embedded", db), newUser(os.Stdout, cfg.ID+"/busy-client", c)}
	var term uint64
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		switch commands.Text() {
		case "start":
			if err := all.start(ctx); err != nil {
				return err
			}
		case "peak":
			term = db.Status().Term
			for range busyGoroutines {
				go holdProcessor()
			}
		case "finish":
			all.finish(ctx)
			latency := meanLatency()
			if out.note("a goroutine waits %v for a processor", latency); latency < minLatency {
				out.violation("the processors are not busy")
			}
		case "status":
			s := db.Status()
			if s.Term != term {
				out.violation("the term rose from %d to %d", term, s.Term)
			}
			out.print("role", s.Role)
		case "write":
			for {
				if _, err := db.Set(ctx, "failover", nil); err == nil {
					break
				}
				time.Sleep(pace)
			}
		}
		out.print("done", commands.Text())
	}
	return nil
}

// holdProcessor looks like a computation to Go's scheduler, which is not notified of a raw system
// call. It needs no core, so that three members can be busy on a small machine.
func holdProcessor() {
	for {
		rawSleep(2 * time.Millisecond)
	}
}

// rawSleep is not inlined, because the scheduler preempts its caller at the call.
//
//go:noinline
func rawSleep(d time.Duration) {
	spec := syscall.NsecToTimespec(int64(d))
	syscall.RawSyscall(syscall.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&spec)), 0, 0)
}

func meanLatency() time.Duration {
	const samples = 8
	began := time.Now()
	for range samples {
		runtime.Gosched()
	}
	return (time.Since(began) / samples).Round(time.Millisecond)
}
