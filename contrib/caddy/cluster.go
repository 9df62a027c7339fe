package replkvcaddy

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
	"github.com/replkv/replkv/kv"
)

const (
	stopTime   = 25 * time.Second // for handing the vote to a spare
	reopenTime = 2 * time.Second  // between attempts to start the member
)

// cluster is this process's way to the store: its own member, or a client.
type cluster struct {
	settings settings
	config   replkv.Config // zero with Endpoints

	storage *replkvcertmagic.Storage

	life      context.Context // of the calls
	interrupt context.CancelFunc
	once      sync.Once // starts the supervision

	mu     sync.Mutex // protects the fields below
	tried  bool       // to open the member
	db     *replkv.DB
	failed error // of the latest attempt
	client *client.Client
}

func newCluster(s settings) (c *cluster, err error) {
	c = &cluster{settings: s}
	if s.Endpoints == "" {
		c.config, err = s.member()
	} else {
		c.tried = true
		c.client, err = client.Dial(s.client())
	}
	if err != nil {
		return nil, err
	}
	c.life, c.interrupt = context.WithCancel(context.Background())
	c.storage = replkvcertmagic.New(replkv.SubStore(switching{c}, s.Prefix))
	return c, nil
}

func (c *cluster) open() error {
	c.tried = true
	c.db, c.failed = replkv.Open(c.config)
	return c.failed
}

// runsElsewhere reports whether Open has failed because this is a command beside a running server.
func runsElsewhere(err error) bool {
	const inUseOnWindows = syscall.Errno(10048) // WSAEADDRINUSE
	return errors.Is(err, replkv.ErrDirLocked) || errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, inUseOnWindows)
}

// store returns the member, which it opens at the first call. Without one, it returns a client of all members.
func (c *cluster) store() (_ kv.Store, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return nil, replkv.ErrClosed
	}
	alone := func() bool { return c.settings.Join == "" && len(c.settings.client().Endpoints) == 1 }
	if !c.tried {
		switch err := c.open(); {
		case runsElsewhere(err):
			logger.Info("the member is running in another process, so this one is a client", "reason", err)
		case err != nil && !alone():
			logger.Error("this server's member cannot start, so it uses the others", "error", err)
		}
	}
	if c.failed != nil && !runsElsewhere(c.failed) && alone() { // there is no other to wait for
		c.tried = false
		return nil, c.failed
	}
	if c.db != nil && c.db.Err() == nil {
		return c.db, nil
	}
	if c.client == nil {
		c.client, err = client.Dial(c.settings.client())
	}
	return c.client, err
}

// supervise starts the member, and starts it again whenever it has stopped. Meanwhile, the calls go to the other members.
func (c *cluster) supervise() {
	if c.settings.Endpoints != "" {
		return
	}
	c.once.Do(func() {
		go func() {
			for reported := ""; c.life.Err() == nil; {
				if err := c.revive(); err != nil && err.Error() != reported {
					logger.Error("this server's member is not running; trying again", "error", err)
					reported = err.Error()
				}
				select {
				case <-c.life.Done():
				case <-time.After(reopenTime):
				}
			}
		}()
	})
}

func (c *cluster) revive() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.life.Err() != nil || c.db != nil && c.db.Err() == nil:
		return nil
	case c.db != nil:
		stopped := c.db
		c.db = nil
		return errors.Join(stopped.Err(), stopped.Close())
	}
	return c.open()
}

// Destruct implements caddy.Destructor.
func (c *cluster) Destruct() (err error) {
	brief, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	c.storage.ReleaseLocks(brief) // Caddy would unlock them only after the member has stopped; otherwise they expire
	c.interrupt()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.client != nil {
		err = c.client.Close()
	}
	if c.db != nil {
		ctx, cancel := context.WithTimeout(context.Background(), stopTime)
		defer cancel()
		err = errors.Join(err, c.db.Shutdown(ctx))
	}
	return err
}
