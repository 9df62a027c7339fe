package lifecycle

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/disk/faultfs"
	"github.com/replkv/replkv/transport/memnet"
)

const (
	secret    = "h7Rk2WcX9dLq4TnB6yVf1JzM8sPa3GeU5oKi0xNw"
	singleID  = "local"     // the default ID of a single store
	stopLimit = 25 * second // as in the README
)

// fate is how a process ends.
type fate string

const (
	exited    fate = "exits"
	killed    fate = "is killed"
	unplugged fate = "loses power"
	destroyed fate = "is destroyed with its disk"
)

// signal is what a program does when it is told to stop.
type signal string

const (
	shutdown     signal = "Shutdown"
	shutdownWith signal = "ShutdownWith beside a deferred Close"
	closes       signal = "Close"
	sigkill      signal = "SIGKILL"
)

// errWarned stands for the warning of a Close that returns nil.
var errWarned = errors.New("the archive may lack writes")

// process is one run of the application.
type process struct {
	site    *site
	machine *machine // only for comparisons, outside the goroutine of the steps
	id      string
	host    string // "" for a single store
	volume  *volume
	mem     *disk.Mem
	fs      *faultfs.FS
	started time.Time

	// Only the goroutine of the steps uses these fields.
	observed  bool // volume.seen is from this process
	signal    signal
	successor *process // a spare that was ready when the signal came, or nil

	db         atomic.Pointer[replkv.DB] // nil until Open has returned
	known      atomic.Pointer[lineage]
	fuse       atomic.Pointer[fuse]
	idle       atomic.Bool // it gets no traffic
	warned     atomic.Bool
	diskFailed atomic.Bool

	ctx    context.Context // done once the process has ended
	cancel context.CancelFunc
	ending sync.Once
	saved  chan struct{} // closed once the fields below are set
	fate   fate
	err    error     // of Open, of the store, or of its stop
	left   *disk.Mem // what remains on its disk
}

// start runs the application on a machine.
func (s *site) start(m *machine) {
	if m.moves {
		s.unlist(m)
		s.connect(m)
	}
	p := &process{
		site:    s,
		machine: m,
		id:      m.id,
		volume:  m.volume,
		mem:     m.volume.fs,
		fs:      faultfs.New(m.volume.fs),
		started: time.Now(),
		saved:   make(chan struct{}),
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.fs.SetFault(p.beforeDiskOp)
	cfg := s.configure(p, m)
	m.process = p
	s.processes.add(p)
	d := s.noise.fork()
	s.jobs.Go(func() { p.run(cfg, d) })
}

func (p *process) dial(ctx context.Context, addr string) (net.Conn, error) {
	if p.dead() { // the next process may have revived its host
		return nil, net.ErrClosed
	}
	return p.site.net.Dialer(p.host)(ctx, addr)
}

// run is the application. It writes until its store stops, and exits if that was not its own doing.
func (p *process) run(cfg replkv.Config, d *dice) {
	p.site.notice(p, "start")
	db, err := replkv.Open(cfg)
	if err != nil {
		p.end(exited, err)
		return
	}
	p.db.Store(db)
	p.site.jobs.Go(func() { p.keepWriting(d) })
	select {
	case <-db.Done():
		if err := db.Err(); !errors.Is(err, replkv.ErrClosed) {
			p.end(exited, errors.Join(err, db.Close()))
		}
	case <-p.saved:
	}
	<-p.saved
	hook.Inspect(db).Abandon()
	_ = db.Close() // on a disk that nobody reads again
}

func (p *process) keepWriting(d *dice) {
	for p.db.Load().Err() == nil {
		if !p.idle.Load() {
			p.site.ledger.write(p, d, pick(d, 0, 0, 0, 0, shortTTL, 30*day))
		}
		if p.sleep(p.ctx, time.Duration(rand.New(d).ExpFloat64()*float64(p.site.writePause))) != nil {
			return
		}
	}
}

var errEnded = errors.New("the process has ended")

func (p *process) sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	case <-p.ctx.Done():
	}
	if p.dead() {
		return errEnded
	}
	return ctx.Err()
}

func (p *process) dead() bool { return p.ctx.Err() != nil }

// end cuts the process off from the world, between two operations of its disk. It reports whether the process had
// been running.
func (p *process) end(f fate, err error) (ran bool) {
	p.ending.Do(func() { ran = true })
	if !ran {
		return false
	}
	s := p.site
	p.fs.CrashAfter(0, func() {
		p.cancel()
		if p.host != "" {
			if (f == unplugged || f == destroyed) && s.noise.percent(50) { // a dead machine resets no connection
				s.isolate(p.host, spread(s.noise, second, 40*second))
			}
			s.net.Kill(p.host)
		}
		p.fate, p.err, p.left = f, err, afterCrash(p.mem, f, s.noise)
		close(p.saved)
	})
	return true
}

// stop tells the program to end. Half of the programs first make one more write.
func (p *process) stop(how signal, d *dice) {
	db := p.db.Load()
	p.signal = how
	if how == sigkill {
		p.end(killed, nil)
		return
	}
	p.site.jobs.Go(func() {
		if d.percent(50) {
			p.site.jobs.Go(func() { p.site.ledger.write(p, d, 0) })
			time.Sleep(50 * ms)
		}
		ctx, cancel := context.WithTimeout(p.ctx, stopLimit)
		defer cancel()
		switch how {
		case shutdown:
			p.end(exited, db.Shutdown(ctx))
		case shutdownWith:
			p.end(exited, serveUntilShutdown(ctx, db))
		case closes:
			err := errors.Join(db.Err(), db.Close())
			if p.warned.Load() {
				err = errors.Join(err, errWarned)
			}
			p.end(exited, err)
		}
	})
}

// serveUntilShutdown is a main function that closes the store as soon as Serve returns.
func serveUntilShutdown(ctx context.Context, db *replkv.DB) error {
	listener, err := memnet.New().Listen("app:80")
	if err != nil {
		return err
	}
	server, result := grpc.NewServer(), make(chan error, 1)
	time.AfterFunc(ms, func() { result <- db.ShutdownWith(ctx, server) })
	_ = server.Serve(listener) // it ends only through ShutdownWith
	return errors.Join(db.Close(), <-result)
}

// stoppedCleanly reports whether a process that has ended got nil from a call that promises something. In a cluster,
// Close does not.
func (p *process) stoppedCleanly() bool {
	return p.fate == exited && p.err == nil && (p.signal != closes || p.host == "")
}

// triedToHandOver reports whether a process has ended with a Shutdown that had its time, and a disk that worked.
func (p *process) triedToHandOver() bool {
	return p.fate == exited && (p.signal == shutdown || p.signal == shutdownWith) && !errors.Is(p.err, replkv.ErrClosed) && !p.diskFailed.Load()
}

func (p *process) ready() bool {
	answer := httptest.NewRecorder()
	p.db.Load().HealthHandler().ServeHTTP(answer, httptest.NewRequestWithContext(p.ctx, http.MethodGet, "/readyz", nil))
	return answer.Code == http.StatusOK && !p.dead()
}

// status returns the status of the store, unless that is still being opened, or has stopped.
func (p *process) status() (_ replkv.Status, ok bool) {
	db := p.db.Load()
	if db == nil {
		return replkv.Status{}, false
	}
	status := db.Status()
	if status.Cluster != [16]byte{} && status.Lineage != [16]byte{} {
		known := status.Lineage
		p.known.Store(&known)
	}
	return status, status.Role != "stopped"
}

// lineage returns the history to which the process writes, or zero if it has none yet.
func (p *process) lineage() lineage {
	if p.known.Load() == nil {
		p.status()
	}
	if known := p.known.Load(); known != nil {
		return *known
	}
	return lineage{}
}

// roster has the processes of a site. It is safe for concurrent use.
type roster struct {
	mu  sync.Mutex // protects the field below
	all []*process
}

func (r *roster) add(p *process) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, p)
}

func (r *roster) running() []*process {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = slices.DeleteFunc(r.all, (*process).dead)
	return slices.Clone(r.all)
}
