package replkv_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/tlsfiles"
)

// check panics on errors to keep the examples short.
func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

// tempDir returns a directory and a function that removes it.
func tempDir() (dir string, remove func()) {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	return dir, func() { check(os.RemoveAll(dir)) }
}

// A single-member store needs only a directory.
func ExampleOpen() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()

	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	rev, err := db.Set(ctx, "username", []byte("admin"))
	check(err)
	item, err := db.Get(ctx, "username")
	check(err)
	fmt.Printf("%s=%s at revision %d\n", item.Key, item.Value, rev)
	check(db.Shutdown(ctx))
	// Output: username=admin at revision 2
}

// Restore creates a new cluster from a backup. Here, the cluster has a single member. Its directory
// can be used once Restore has returned nil.
func ExampleRestore() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: filepath.Join(dir, "old")})
	check(err)
	_, err = db.Set(ctx, "username", []byte("admin"))
	check(err)

	name := filepath.Join(dir, "backup")
	f, err := os.Create(name)
	check(err)
	info, err := db.Backup(ctx, f)
	check(errors.Join(err, f.Sync(), f.Close()))
	fmt.Println("the backup is of revision", info.Revision)
	check(db.Close())

	cfg := replkv.Config{Dir: filepath.Join(dir, "new")}
	f, err = os.Open(name)
	check(err)
	_, err = replkv.Restore(ctx, cfg, f)
	check(errors.Join(err, f.Close()))
	db, err = replkv.Open(cfg)
	check(err)
	defer db.Close()
	item, err := db.Get(ctx, "username")
	check(err)
	fmt.Printf("%s=%s\n", item.Key, item.Value)
	// Output:
	// the backup is of revision 2
	// username=admin
}

// A watch can be resumed after the last revision that it delivered, even by another process. All
// events at one revision are delivered together.
func ExampleDB_Watch() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	seen, err := db.Revision(ctx)
	check(err)
	for _, key := range []string{"jobs/1", "jobs/2", "users/1"} {
		_, err := db.Set(ctx, key, []byte("new"))
		check(err)
	}
	_, err = db.DeleteRange(ctx, replkv.Prefix("jobs/"))
	check(err)
	for c, err := range db.Watch(ctx, replkv.Prefix("jobs/"), replkv.AfterRevision(seen)) {
		check(err)
		for _, e := range c.Events { // all events of one revision
			fmt.Println(c.Revision, e.Kind, e.Item.Key)
		}
		if len(c.Events) == 2 {
			break // otherwise the loop continues until ctx is done
		}
	}
	check(db.Shutdown(ctx))
	// Output:
	// 2 put jobs/1
	// 3 put jobs/2
	// 5 delete jobs/1
	// 5 delete jobs/2
}

// A WatchLoop runs many watches on a single goroutine.
func ExampleWatchLoop() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	loop := db.NewWatchLoop()
	enough := errors.New("enough")
	for _, user := range []string{"ann", "bob", "eve"} {
		_, err := loop.Add(ctx, replkv.Prefix("users/"+user), func(c replkv.Change, err error) error {
			if err != nil {
				return err
			}
			fmt.Println(user, "has", string(c.Events[0].Item.Value))
			return enough
		})
		check(err)
	}
	_, err = db.Set(ctx, "users/bob/phone", []byte("a new phone"))
	check(err)
	fmt.Println(errors.Is(loop.Run(ctx), enough))
	check(db.Shutdown(ctx))
	// Output:
	// bob has a new phone
	// true
}

// WatchSnapshot can be used to keep a copy of a range up to date.
func ExampleWatchSnapshot() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	for key, value := range map[string]string{"a": "1", "b": "2"} {
		_, err := db.Set(ctx, key, []byte(value))
		check(err)
	}
	mirror := map[string]string{}
	for c, err := range replkv.WatchSnapshot(ctx, db, replkv.All()) {
		check(err)
		for _, e := range c.Events {
			if e.Kind == replkv.EventDelete {
				delete(mirror, e.Item.Key)
			} else {
				mirror[e.Item.Key] = string(e.Item.Value)
			}
		}
		if c.Progress { // all existing items have been delivered
			_, err := db.Delete(ctx, "a")
			check(err)
		}
		if c.Revision == 4 {
			break
		}
	}
	fmt.Println(mirror)
	check(db.Shutdown(ctx))
	// Output: map[b:2]
}

// This example runs a cluster of three members in one process. The cluster keeps working as long as
// any two members are running.
func Example_threeMembers() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()

	ids := []string{"a", "b", "c"}
	var peers []string
	var listeners []net.Listener // only so that the system chooses the ports
	for _, id := range ids {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		listeners, peers = append(listeners, l), append(peers, id+"="+l.Addr().String())
	}
	secret := rand.Text() + rand.Text()
	var dbs []*replkv.DB
	for i, id := range ids {
		db, err := replkv.Open(replkv.Config{
			Dir: filepath.Join(dir, id), Peers: strings.Join(peers, ","), Voters: 3, Secret: secret,
			ID: id, Listener: listeners[i],
		})
		check(err)
		defer db.Close()
		dbs = append(dbs, db)
	}

	_, err := dbs[0].Set(ctx, "username", []byte("admin")) // write through any member
	check(err)
	item, err := dbs[2].Get(ctx, "username") // and read from any other
	check(err)
	fmt.Printf("%s=%s\n", item.Key, item.Value)
	// Output: username=admin
}

// All replicas of an application run the same code. The name resolves to the addresses of all of them.
func Example_replicas() {
	db, err := replkv.Open(replkv.Config{
		Dir: "data", Join: []string{"app.internal:7000"}, Voters: 3, Secret: os.Getenv("REPLKV_SECRET"),
	})
	check(err)
	defer db.Close()
	check(db.Ready(context.Background())) // waits until there is a leader and this member has caught up
}

// Each member runs on its own machine, with its own certificate. An operator manages the members.
func Example_machines() {
	files, err := tlsfiles.Load(slog.Default(), "member.crt", "member.key", "authorities.crt")
	check(err)
	db, err := replkv.Open(replkv.Config{
		Dir: "data", Peers: "a=10.0.0.1:7000,b=10.0.0.2:7000,c=10.0.0.3:7000",
		PeerTLS: files.TLS(), PeerCAs: files.CAs, // the certificate's DNS names must include the ID
	})
	check(err)
	defer db.Close()
	check(db.Ready(context.Background()))
}

// guard admits clients that know the secret. It lets the members' own calls pass, because members
// authenticate each other with certificates.
type guard struct{ db *replkv.DB }

func (g guard) check(ctx context.Context, fullMethod string) error {
	if g.db.IsPeerMethod(fullMethod) {
		return nil
	}
	md, _ := metadata.FromIncomingContext(ctx)
	if got := md.Get("authorization"); len(got) != 1 || got[0] != "Bearer secret" {
		return status.Error(codes.Unauthenticated, "missing or wrong token")
	}
	return nil
}

func (g guard) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if err := g.check(ctx, info.FullMethod); err != nil {
		return nil, err
	}
	return next(ctx, req)
}

func (g guard) stream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if err := g.check(stream.Context(), info.FullMethod); err != nil {
		return err
	}
	return next(srv, stream)
}

// mount serves peers and clients on the application's own gRPC server.
func mount(db *replkv.DB, creds credentials.TransportCredentials) (*grpc.Server, error) {
	g := guard{db}
	srv := grpc.NewServer(append(replkv.ServerOptions(), grpc.Creds(creds),
		grpc.ChainUnaryInterceptor(g.unary), grpc.ChainStreamInterceptor(g.stream))...)
	// Register the application's own services and these two before Serve. guard checks every client.
	return srv, errors.Join(db.RegisterPeer(srv), db.RegisterClient(srv, replkv.AllowAll()))
}

// stop finishes the calls of a server, and then stops its member.
func stop(db *replkv.DB, srv *grpc.Server) error {
	ctx, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	return db.ShutdownWith(ctx, srv)
}

// The application's gRPC server serves both peers and clients, and authenticates them in its own
// way.
func ExampleDB_RegisterPeer() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	me := replkv.Member{ID: "a", Addr: l.Addr().String()}
	db, err := replkv.Open(replkv.Config{Dir: dir, ID: me.ID, Addr: me.Addr, InitialCluster: []replkv.Member{me}, InsecurePeers: true})
	check(err)
	srv, err := mount(db, insecure.NewCredentials()) // only for a trial; see the next example
	check(err)
	go srv.Serve(replkv.LimitListener(l, 0))

	c, err := client.Dial(client.Config{Endpoints: []string{me.Addr}, Insecure: true})
	check(err)
	defer c.Close()
	_, err = c.Set(ctx, "username", []byte("admin"))
	fmt.Println("a stranger:", status.Code(err))
	ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer secret")
	rev, err := c.Set(ctx, "username", []byte("admin"))
	check(err)
	fmt.Println("a friend: revision", rev)
	check(stop(db, srv))
	// Output:
	// a stranger: Unauthenticated
	// a friend: revision 2
}

// Members with certificates share a port with callers that have none.
func ExampleDB_RegisterPeer_certificates() {
	files, err := tlsfiles.Load(slog.Default(), "member.crt", "member.key", "authorities.crt")
	check(err)
	members := files.TLS()
	db, err := replkv.Open(replkv.Config{Dir: "data", Addr: "10.0.0.1:7000",
		Peers: "a=10.0.0.1:7000,b=10.0.0.2:7000,c=10.0.0.3:7000", PeerTLS: members, PeerCAs: files.CAs})
	check(err)
	cert, err := tls.LoadX509KeyPair("shop.crt", "shop.key")
	check(err)
	public := &tls.Config{Certificates: []tls.Certificate{cert}}
	public.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName == "shop.example" { // members ask for an ID, or for the host in their address
			return nil, nil
		}
		return members.GetConfigForClient(hello)
	}
	srv, err := mount(db, credentials.NewTLS(public))
	check(err)
	l, err := net.Listen("tcp", ":7000")
	check(err)
	go srv.Serve(replkv.LimitListener(l, 0))
	check(db.Ready(context.Background())) // after Serve, because it needs the other members
	check(stop(db, srv))
}

// ownKeys lets each user read and write the keys that begin with their name. root may do
// everything.
func ownKeys(ctx context.Context, a replkv.Access) error {
	md, _ := metadata.FromIncomingContext(ctx)
	user := strings.Join(md.Get("user"), "") // an interceptor has authenticated the user
	if user == "root" || (user != "" && a.Within(replkv.Prefix(user+"/"))) {
		return nil
	}
	return fmt.Errorf("%q may not %v %v", user, a.Kind, a.Ranges)
}

// Authorize can restrict access by user and key prefix.
func ExampleAuthorize() {
	dir, remove := tempDir()
	defer remove()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	srv := grpc.NewServer(replkv.ServerOptions()...)
	check(db.RegisterClient(srv, replkv.Authorize(ownKeys)))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	go srv.Serve(replkv.LimitListener(l, 0))

	c, err := client.Dial(client.Config{Endpoints: []string{l.Addr().String()}, Insecure: true})
	check(err)
	defer c.Close()
	ctx := metadata.AppendToOutgoingContext(context.Background(), "user", "alice")
	_, err = c.Set(ctx, "alice/colour", []byte("green"))
	fmt.Println(err)
	_, err = c.Get(ctx, "bob/colour")
	fmt.Println(errors.Is(err, replkv.ErrPermissionDenied))
	check(stop(db, srv))
	// Output:
	// <nil>
	// true
}

type userKey struct{}

// signedIn stands for the application's authentication.
func signedIn(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user == "alice" && password == "open sesame" {
			r = r.WithContext(context.WithValue(r.Context(), userKey{}, user))
		}
		next.ServeHTTP(w, r)
	})
}

// A store with a secret can serve keys to curl, on a port of its own.
func ExampleDB_ServeHTTPS() {
	db, err := replkv.Open(replkv.Config{Dir: "data", Peers: "a=10.0.0.1:7000,b=10.0.0.2:7000,c=10.0.0.3:7000",
		Voters: 3, Secret: os.Getenv("REPLKV_SECRET")})
	check(err)
	defer db.Close()

	l, err := net.Listen("tcp", ":8443")
	check(err)
	go func() { check(db.ServeHTTPS(l)) }()

	<-db.Done()
}

// Without Authorize, every caller may read and write all keys. Here, each user gets only their own.
func ExampleDB_ClientHandler() {
	dir, remove := tempDir()
	defer remove()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	mux := http.NewServeMux()

	keys := db.ClientHandler(replkv.Authorize(func(ctx context.Context, a replkv.Access) error {
		if user, _ := ctx.Value(userKey{}).(string); user == "" || !a.Within(replkv.Prefix(user+"/")) {
			return errors.New("only the keys below your name")
		}
		return nil
	}))
	mux.Handle("/store/", http.StripPrefix("/store", signedIn(keys)))

	for _, key := range []string{"alice/colour", "bob/colour"} {
		req := httptest.NewRequest(http.MethodPut, "/store/v1/keys/"+key, strings.NewReader("green"))
		req.SetBasicAuth("alice", "open sesame")
		answer := httptest.NewRecorder()
		mux.ServeHTTP(answer, req)
		fmt.Println(key, answer.Code)
	}
	// Output:
	// alice/colour 200
	// bob/colour 403
}

// Get returns ErrNotFound for a key that does not exist. Deleting such a key is no error.
func ExampleDB_Delete() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()

	_, err = db.Set(ctx, "users/ann", []byte("admin"))
	check(err)
	item, err := db.Get(ctx, "users/ann") // ErrNotFound if there is no such key
	check(err)
	fmt.Println(string(item.Value))
	for item, err := range db.Scan(ctx, replkv.Prefix("users/")) { // in the order of the keys
		check(err)
		fmt.Println(item.Key)
	}
	_, err = db.Delete(ctx, "users/ann")
	check(err)
	// Output:
	// admin
	// users/ann
}

// A scan sees a single revision. The loop body may write to the store without affecting the scan.
func ExampleDB_Scan() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	for _, city := range []string{"Potsdam", "Berlin", "Jena"} {
		_, err := db.Set(ctx, "city/"+city, nil)
		check(err)
	}
	for item, err := range db.Scan(ctx, replkv.Prefix("city/"), replkv.Limit(2)) {
		check(err)
		_, err := db.Delete(ctx, item.Key)
		check(err)
		fmt.Println(item.Key)
	}
	// Output:
	// city/Berlin
	// city/Jena
}

// A key attached to a lease exists for as long as a process keeps the lease alive. Here, the key
// shows that a worker is running. concurrency.Run also replaces a lease that an outage has ended.
func ExampleDB_KeepAlive() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()

	lease, err := db.Grant(ctx, 15*time.Second)
	check(err)
	_, err = db.Set(ctx, "workers/1", []byte("10.0.0.7:80"), replkv.WithLease(lease))
	check(err)
	work, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- db.KeepAlive(work, lease) }()

	item, err := db.Get(ctx, "workers/1")
	check(err)
	fmt.Println(item.Key, "is up:", item.Lease == lease)

	stop()
	fmt.Println(errors.Is(<-ended, context.Canceled))
	check(db.Revoke(ctx, lease)) // or let it expire
	_, err = db.Get(ctx, "workers/1")
	fmt.Println(errors.Is(err, replkv.ErrNotFound))
	// Output:
	// workers/1 is up: true
	// true
	// true
}

// MaxStaleness and Local let a member answer from its own copy of the data, without asking the leader.
func ExampleMaxStaleness() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	_, err = db.Set(ctx, "motd", []byte("hello"))
	check(err)

	recent, err := db.Get(ctx, "motd", replkv.MaxStaleness(5*time.Second)) // at most 5 s out of date
	check(err)
	known, err := db.Get(ctx, "motd", replkv.Local()) // also works without a quorum
	check(err)
	fmt.Println(string(recent.Value), string(known.Value))
	// Output: hello hello
}

// After a failed write, test for the errors that you expect, and then ask whether the write took effect.
func ExampleOutcomeOf() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()

	for range 2 {
		_, err := db.Set(ctx, "users/ann", []byte("admin"), replkv.IfAbsent())
		switch {
		case replkv.OutcomeOf(err) == replkv.OutcomeDone: // includes err == nil
			fmt.Println("created")
		case errors.Is(err, replkv.ErrConflict):
			fmt.Println("the name is taken")
		case replkv.OutcomeOf(err) == replkv.OutcomeNotDone:
			fmt.Println("not created, and safe to try again:", err)
		default:
			fmt.Println("may have been created, so read the key to find out:", err)
		}
	}
	// Output:
	// created
	// the name is taken
}

// A write with IfRevision succeeds only if the key has not changed since that revision.
func ExampleIfRevision() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()

	rev, err := db.Set(ctx, "owner", []byte("a"), replkv.IfAbsent())
	check(err)
	_, err = db.Set(ctx, "owner", []byte("b"), replkv.IfAbsent())
	fmt.Println(errors.Is(err, replkv.ErrConflict), replkv.OutcomeOf(err))
	_, err = db.Set(ctx, "owner", []byte("b"), replkv.IfRevision(rev))
	fmt.Println(err)
	// Output:
	// true not done
	// <nil>
}

// This transaction renames a key if the key exists and the new name is free.
func ExampleDB_Txn() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	_, err = db.Set(ctx, "draft", []byte("text"))
	check(err)

	res, err := db.Txn(ctx, replkv.Txn{
		If:   []replkv.Compare{replkv.ValueIs("draft", []byte("text")), replkv.Absent("final")},
		Then: []replkv.Op{replkv.SetOp("final", []byte("text")), replkv.DeleteOp(replkv.Key("draft"))},
		Else: []replkv.Op{replkv.GetOp(replkv.Key("draft"))},
	})
	check(err)
	fmt.Println(res.Succeeded, res.Revision)
	// Output: true 3
}

// Add changes a counter in one step, so any number of callers can share the key.
func ExampleDB_Add() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()

	n, err := db.Add(ctx, "visits", 1) // a key that does not exist counts as 0
	check(err)
	fmt.Println(n) // 1
	res, err := db.Txn(ctx, replkv.Txn{
		Then: []replkv.Op{replkv.AddOp("visits", 10), replkv.SetOp("visitor", []byte("ann"))},
	})
	check(err)
	fmt.Println(res.Results[0].Sum) // 11
	// Output:
	// 1
	// 11
}

// Update reads and writes in isolation. If another write has changed anything that the function
// read, Update runs the function again.
func ExampleDB_Update() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()

	var n int
	_, err = db.Update(ctx, func(tx *replkv.Tx) error {
		n = 0 // Update may run this function more than once
		item, err := tx.Get("visits")
		if err != nil && !errors.Is(err, replkv.ErrNotFound) {
			return err
		}
		if err == nil {
			if n, err = strconv.Atoi(string(item.Value)); err != nil {
				return err
			}
		}
		n++
		return tx.Set("visits", []byte(strconv.Itoa(n)))
	})
	check(err)
	fmt.Println(n)
	// Output: 1
}

// Account is the value type in ExampleTable.
type Account struct{ Balance int }

// The keys in a Table share a prefix, and their values all have the same Go type.
func ExampleTable() {
	dir, remove := tempDir()
	defer remove()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	ctx := context.Background()

	accounts := replkv.Table[Account]{Store: db, Prefix: "accounts/"} // JSON, unless you set a Codec
	_, err = accounts.Set(ctx, "ann", Account{Balance: 10})
	check(err)
	_, err = db.Update(ctx, func(tx *replkv.Tx) error {
		a := accounts.In(tx) // one Update can change several tables
		ann, err := a.Get("ann")
		if err != nil {
			return err
		}
		ann.Value.Balance -= 3
		return errors.Join(a.Set("ann", ann.Value), a.Set("bob", Account{Balance: 3}))
	})
	check(err)
	for e, err := range accounts.Scan(ctx, replkv.All()) {
		check(err)
		fmt.Println(e.Key, e.Value.Balance)
	}
	for c, err := range accounts.WatchSnapshot(ctx, replkv.All()) { // the entries, followed by all changes to them
		check(err)
		for _, e := range c.Events {
			check(e.Err) // a value that is not an Account
			fmt.Println(e.Kind, e.Entry.Key, e.Entry.Value.Balance)
		}
		if c.Progress { // all entries have been delivered
			break
		}
	}
	// Output:
	// ann 7
	// bob 3
	// put ann 7
	// put bob 3
}

func ExampleSub() {
	dir, remove := tempDir()
	defer remove()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	ctx := context.Background()
	_, err = db.Set(ctx, "jobs/1", nil)
	check(err)

	users := replkv.Sub(db, "users/")
	_, err = users.Set(ctx, "ann", []byte("admin")) // the key in db is "users/ann"
	check(err)
	for item, err := range users.Scan(ctx, replkv.All()) { // only the keys below "users/"
		check(err)
		fmt.Println(item.Key) // ann
	}
	// Output: ann
}

// Inspect tells what the directory of a stopped member contains.
func ExampleInspect() {
	dir, remove := tempDir()
	defer remove()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	_, err = db.Set(context.Background(), "username", []byte("admin"))
	check(err)
	check(db.Close())

	info, err := replkv.Inspect(replkv.Config{Dir: dir})
	check(err)
	if info.RevisionIsMinimum { // after a crash of a large or damaged store
		fmt.Print("at least ")
	}
	fmt.Println("revision", info.Revision)
	// Output: revision 2
}

// A Reader reads a store that is not running, and changes no file.
func ExampleOpenReadOnly() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	_, err = db.Set(ctx, "greeting", []byte("hello"))
	check(errors.Join(err, db.Close()))

	r, err := replkv.OpenReadOnly(replkv.Config{Dir: dir})
	check(err)
	defer r.Close()
	item, err := r.Get(ctx, "greeting")
	check(err)
	_, err = r.Delete(ctx, "greeting")
	fmt.Println(string(item.Value), errors.Is(err, replkv.ErrReadOnly))
	// Output: hello true
}

// With LockTimeout, a new run of a program waits for the previous one to close the store.
func ExampleConfig_lockTimeout() {
	dir, remove := tempDir()
	defer remove()
	previous, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	time.AfterFunc(50*time.Millisecond, func() { previous.Close() })

	db, err := replkv.Open(replkv.Config{Dir: dir, LockTimeout: time.Minute})
	check(err)
	fmt.Println(db.Close())
	// Output: <nil>
}

// A key also expires while the program does not run.
func ExampleTTL_downtime() {
	dir, remove := tempDir()
	defer remove()
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: dir})
	check(err)
	_, err = db.Set(ctx, "token", nil, replkv.TTL(time.Second))
	check(errors.Join(err, db.Close()))
	time.Sleep(1100 * time.Millisecond)

	db, err = replkv.Open(replkv.Config{Dir: dir})
	check(err)
	defer db.Close()
	_, err = db.Get(ctx, "token")
	fmt.Println(errors.Is(err, replkv.ErrNotFound))
	// Output: true
}
