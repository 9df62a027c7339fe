package main

import (
	"crypto/rand"
	"errors"
	"net"
	"path/filepath"
	"strings"

	"github.com/replkv/replkv"
)

const size = 3

// cluster consists of three members, which would normally run on separate machines.
type cluster struct {
	dir    string
	secret string
	table  []replkv.Member
	dbs    [size]*replkv.DB // nil after the member has been killed
}

// startCluster opens all members. It creates the listeners first, because the operating system
// chooses the ports, and Peers must contain the resulting addresses.
func startCluster(dir string) (*cluster, error) {
	c := &cluster{dir: dir, secret: rand.Text() + rand.Text()}
	var listeners [size]net.Listener
	for i := range size {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		listeners[i] = l
		c.table = append(c.table, replkv.Member{ID: string(rune('a' + i)), Addr: l.Addr().String()})
	}
	for i, l := range listeners {
		if err := c.open(i, l); err != nil {
			return nil, errors.Join(err, c.close())
		}
	}
	return c, nil
}

// open opens member i. The member takes ownership of the listener.
func (c *cluster) open(i int, l net.Listener) (err error) {
	var peers []string
	for _, m := range c.table {
		peers = append(peers, m.ID+"="+m.Addr)
	}
	c.dbs[i], err = replkv.Open(replkv.Config{
		Dir:    filepath.Join(c.dir, c.table[i].ID),
		Peers:  strings.Join(peers, ","),
		Voters: size,
		Secret: c.secret,

		ID: c.table[i].ID, Listener: l, // on its own machine, a member finds both by itself
	})
	return err
}

// kill stops a member without a shutdown, as a crash would.
func (c *cluster) kill(i int) error {
	db := c.dbs[i]
	c.dbs[i] = nil
	return db.Close()
}

// revive reopens a killed member with its old directory and address.
func (c *cluster) revive(i int) error {
	l, err := net.Listen("tcp", c.table[i].Addr)
	if err != nil {
		return err
	}
	return c.open(i, l)
}

func (c *cluster) close() error {
	var errs []error
	for _, db := range c.dbs {
		if db != nil {
			errs = append(errs, db.Close())
		}
	}
	return errors.Join(errs...)
}

// leader returns the index of the leader, as seen by member i.
func (c *cluster) leader(i int) int {
	id := c.dbs[i].Status().LeaderID
	for j, m := range c.table {
		if m.ID == id {
			return j
		}
	}
	return -1
}
