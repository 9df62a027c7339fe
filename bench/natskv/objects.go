package natskv

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/replkv/replkv/bench/system"
)

// Objects is an object store with three replicas, and a connection over TCP to its leader.
type Objects struct {
	cluster
	js    jetstream.JetStream
	store jetstream.ObjectStore
}

// OpenObjects starts three servers. If synced is set, they sync each write.
func OpenObjects(ctx context.Context, dir string, synced bool) (*Objects, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	o := &Objects{}
	err := o.start(dir, synced)
	if err == nil {
		err = retry(ctx, o.create)
	}
	if err != nil {
		return nil, errors.Join(err, o.Close())
	}
	return o, nil
}

func (o *Objects) create(ctx context.Context) error {
	js, err := o.connect(o.servers[0].ClientURL())
	if err != nil {
		return err
	}
	if _, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: bucketName, Replicas: system.Members}); err != nil {
		return err
	}
	leader := slices.IndexFunc(o.servers, func(s *server.Server) bool {
		return s.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, "OBJ_"+bucketName)
	})
	if leader < 0 {
		return errors.New("the object store has no leader")
	}
	if o.js, err = o.connect(o.servers[leader].ClientURL()); err != nil {
		return err
	}
	o.store, err = o.js.ObjectStore(ctx, bucketName)
	return err
}

// Put stores an object.
func (o *Objects) Put(ctx context.Context, name string, source io.Reader) error {
	_, err := o.store.Put(ctx, jetstream.ObjectMeta{Name: name}, source)
	return err
}

// Read copies an object to w.
func (o *Objects) Read(ctx context.Context, name string, w io.Writer) error {
	r, err := o.store.Get(ctx, name)
	for errors.Is(err, jetstream.ErrObjectNotFound) && ctx.Err() == nil { // any replica answers, even one that lacks the Put
		time.Sleep(time.Millisecond)
		r, err = o.store.Get(ctx, name)
	}
	if err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	return errors.Join(err, r.Close())
}

// Append publishes data to the store's stream, and waits for the acknowledgement. An object cannot
// grow, so a user of NATS keeps a log as messages.
func (o *Objects) Append(ctx context.Context, data []byte) error {
	_, err := o.js.Publish(ctx, "$O."+bucketName+".C.log", data)
	return err
}
