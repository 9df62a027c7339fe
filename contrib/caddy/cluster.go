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
)

const (
	stopTime   = 25 * time.Second // for handing the vote to a spare
	reopenTime = 2 * time.Second  // between attempts to start the member
)

// cluster is this process's way to the store: its own member, or a client.
type cluster struct {
	settings settings
	config   replkv.Config // zero with Endpoints

	life      context.Context // of the calls
	interrupt context.CancelFunc
	once      sync.Once // starts the supervision

	mu      sync.Mutex // protects the fields below
	db      *replkv.DB
	client  *client.Client
	current *replkvcertmagic.Storage            // over db while that runs, and otherwise over client; nil before the first call
	locks   map[string]*replkvcertmagic.Storage // where each lock is held
}

func newCluster(s settings) (c *cluster, err error) {
	c = &cluster{settings: s, locks: map[string]*replkvcertmagic.Storage{}}
	if s.Endpoints == "" {
		c.config, err = s.member()
	} else {
		err = c.dial()
	}
	if err != nil {
		return nil, err
	}
	c.life, c.interrupt = context.WithCancel(context.Background())
	return c, nil
}

func (c *cluster) dial() (err error) {
	if c.client == nil {
		if c.client, err = client.Dial(c.settings.client()); err != nil {
			return err
		}
	}
	c.current = replkvcertmagic.New(replkv.SubStore(c.client, c.settings.Prefix))
	return nil
}

func (c *cluster) open() (err error) {
	if c.db, err = replkv.Open(c.config); err == nil {
		c.current = replkvcertmagic.New(replkv.SubStore(c.db, c.settings.Prefix))
	}
	return err
}

// storage returns the storage for a call. If another process has the member's directory or port, this is a
// command beside a running server, and becomes a client.
func (c *cluster) storage() (*replkvcertmagic.Storage, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return nil, replkv.ErrClosed
	}
	if c.current != nil {
		return c.current, nil
	}
	err := c.open()
	if errors.Is(err, replkv.ErrDirLocked) || errors.Is(err, syscall.EADDRINUSE) {
		logger.Info("the member is running in another process, so this one is a client", "reason", err)
		err = c.dial()
	}
	return c.current, err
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
		return errors.Join(stopped.Err(), c.dial(), stopped.Close())
	}
	return c.open()
}

// Destruct implements caddy.Destructor.
func (c *cluster) Destruct() (err error) {
	c.interrupt()
	c.mu.Lock()
	defer c.mu.Unlock()
	brief, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for name, s := range c.locks { // Caddy would release them only after the member has stopped
		s.Unlock(brief, name)
	}
	clear(c.locks)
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
