package servers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/replkv/replkv/internal/testkit/process"
)

const (
	members = 3
	clients = 10 // shared by all callers
)

// cluster consists of three server processes and the clients connected to them.
type cluster struct {
	servers []*process.Process
	clients []*clientv3.Client
	keys    int // how many keys fill has loaded
}

// start returns a cluster. The caller must close it, even if start fails.
func start(binary, dir string) (*cluster, error) {
	c := &cluster{}
	urls, err := freeURLs(2 * members)
	if err != nil {
		return c, err
	}
	endpoints, peers := urls[:members], urls[members:]
	var table []string
	for i, url := range peers {
		table = append(table, fmt.Sprintf("m%d=%s", i, url))
	}
	for i := range members {
		name := fmt.Sprint("m", i)
		cmd := exec.Command(binary, "--name", name, "--data-dir", filepath.Join(dir, name), "--log-level", "error",
			"--listen-client-urls", endpoints[i], "--advertise-client-urls", endpoints[i],
			"--listen-peer-urls", peers[i], "--initial-advertise-peer-urls", peers[i],
			"--initial-cluster", strings.Join(table, ","), "--quota-backend-bytes", fmt.Sprint(8<<30))
		cmd.Stdout, cmd.Stderr = io.Discard, os.Stderr
		server, err := process.Start(cmd)
		if err != nil {
			return c, err
		}
		c.servers = append(c.servers, server)
	}
	for range clients {
		client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
		if err != nil {
			return c, err
		}
		c.clients = append(c.clients, client)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, url := range endpoints {
		for ready := false; !ready; {
			if ctx.Err() != nil {
				return c, fmt.Errorf("%s does not respond: %w", url, ctx.Err())
			}
			status, err := c.clients[0].Status(ctx, url)
			if ready = err == nil && status.Leader != 0; !ready {
				select {
				case <-time.After(100 * time.Millisecond):
				case <-ctx.Done():
				}
			}
		}
	}
	return c, nil
}

func (c *cluster) close() error {
	var errs []error
	for _, client := range c.clients {
		errs = append(errs, client.Close())
	}
	for _, server := range c.servers {
		server.Kill()
	}
	return errors.Join(errs...)
}

func freeURLs(n int) (urls []string, err error) {
	for range n {
		addr, err := process.ReserveAddr()
		if err != nil {
			return nil, err
		}
		urls = append(urls, "http://"+addr)
	}
	return urls, nil
}

// cpu returns the CPU time that the servers have used.
func (c *cluster) cpu() (total time.Duration) {
	for _, server := range c.servers {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", server.Pid()))
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		for _, ticks := range fields[11:13] { // user and system time
			n, _ := strconv.Atoi(ticks)
			total += time.Duration(n) * 10 * time.Millisecond
		}
	}
	return total
}

// memory returns how much memory the servers use in MB, not counting memory-mapped files.
func (c *cluster) memory() (total float64) {
	for _, server := range c.servers {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", server.Pid()))
		_, rss, _ := strings.Cut(string(status), "RssAnon:")
		var kB float64
		fmt.Sscan(rss, &kB)
		total += kB / 1000
	}
	return total
}
