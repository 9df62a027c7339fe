package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/replkv/replkv/etcd/internal/roster"
	"github.com/replkv/replkv/internal/testkit/testcert"
)

// stoppedContext makes a member that starts stop immediately.
func stoppedContext(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// eventually repeats try until it succeeds.
func eventually(t *testing.T, ctx context.Context, try func() error) {
	t.Helper()
	for err := try(); err != nil; err = try() {
		select {
		case <-ctx.Done():
			t.Fatal(err)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func freeURL(t *testing.T, scheme string) string {
	return fmt.Sprintf("%s://127.0.0.1:%d", scheme, ports(t, 1)[0])
}

// testMember has the flags that a member needs at every start.
type testMember struct{ name, dir, client, peer string }

func newTestMember(t *testing.T, name, peerScheme string) *testMember {
	return &testMember{name, t.TempDir(), freeURL(t, "http"), freeURL(t, peerScheme)}
}

func (m *testMember) flags(more ...string) []string {
	return append([]string{"--name", m.name, "--data-dir", m.dir, "--listen-client-urls", m.client, "--listen-peer-urls", m.peer, "--election-timeout=500"}, more...)
}

func (m *testMember) advertise() string { return "--initial-advertise-peer-urls=" + m.peer }

func (m *testMember) String() string { return fmt.Sprintf("%s [%s] [%s]", m.name, m.peer, m.client) }

func listed(members []*pb.Member) (out []string) {
	for _, m := range members {
		out = append(out, fmt.Sprintf("%s %s %s", m.Name, m.PeerURLs, m.ClientURLs)+map[bool]string{true: " learner"}[m.IsLearner])
	}
	slices.Sort(out)
	return out
}

// awaitMembers waits until a member lists exactly these members, and returns their IDs by name.
func awaitMembers(t *testing.T, ctx context.Context, c *clientv3.Client, want ...string) map[string]uint64 {
	t.Helper()
	ids := map[string]uint64{}
	eventually(t, ctx, func() error {
		list, err := c.MemberList(ctx)
		if err != nil {
			return err
		}
		if got := listed(list.Members); !slices.Equal(got, want) {
			return fmt.Errorf("members: got %q, want %q", got, want)
		}
		for _, m := range list.Members {
			ids[m.Name] = m.ID
		}
		return nil
	})
	return ids
}

// The directory decides who a member is. A directory of an earlier release has no roster.
func TestRestartWithoutInitialFlags(t *testing.T) {
	t.Parallel()
	ctx, m := patient(t), newTestMember(t, "a", "http")
	writeFile(t, filepath.Join(m.dir, "notes"), "a file of the deployment")
	var first uint64
	for i, flags := range [][]string{
		{m.advertise(), "--initial-cluster-token=mine"},
		{"--initial-cluster-state=existing", "--initial-cluster=nonsense", "--discovery-token=x", "--force-new-cluster"},
		nil,
	} {
		if flags == nil {
			if err := os.Remove(filepath.Join(m.dir, subdirectory, roster.FileName)); err != nil {
				t.Fatal(err)
			}
		}
		stop, c := start(t, m.flags(flags...)...), connect(t, m.client)
		id := awaitMembers(t, ctx, c, m.String())["a"]
		if i == 0 {
			first = id
		}
		// The roster uses up no revision.
		if put, err := c.Put(ctx, "k", "v"); err != nil || put.Header.Revision != int64(i+2) || id != first {
			t.Fatalf("%q: got %v, %v, ID %x instead of %x", flags, put, err, id, first)
		}
		stop()
	}
}

// A member moves at its first start with a roster, while --initial-cluster still has the old URL.
func TestMoveWithoutRoster(t *testing.T) {
	t.Parallel()
	ctx, m := patient(t), newTestMember(t, "a", "http")
	initialMembers := "--initial-cluster=a=" + m.peer
	stop := start(t, m.flags(m.advertise(), initialMembers)...)
	awaitMembers(t, ctx, connect(t, m.client), m.String())
	stop()
	if err := os.Remove(filepath.Join(m.dir, roster.FileName)); err != nil {
		t.Fatal(err)
	}
	m.peer = freeURL(t, "http")
	start(t, m.flags(m.advertise(), initialMembers)...)
	if list, err := connect(t, m.client).MemberList(ctx); err != nil || !slices.Equal(listed(list.Members), []string{m.String()}) {
		t.Errorf("got %v, %v, want %s", list, err, m)
	}
}

// TestLifeOfMembers adds a learner and a voter as kubeadm and etcdctl do, and then moves a member
// in both ways.
func TestLifeOfMembers(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	a := newTestMember(t, "a", "https")
	b := newTestMember(t, "b", "https")
	c := newTestMember(t, "c", "https")
	launch := func(m *testMember, flags ...string) func() {
		return start(t, m.flags(append(flags, "--peer-auto-tls", "--max-learners=1")...)...)
	}
	stopA := launch(a, a.advertise(), "--initial-cluster-token=mine")
	client := connect(t, a.client)
	awaitMembers(t, ctx, client, a.String())
	learner, err := client.MemberAddAsLearner(ctx, []string{b.peer})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.MemberAddAsLearner(ctx, []string{c.peer}); !errors.Is(err, rpctypes.ErrTooManyLearners) {
		t.Errorf("a second learner: %v", err)
	}
	voter, err := client.MemberAdd(ctx, []string{c.peer})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{" [" + b.peer + "] [] learner", " [" + c.peer + "] []", a.String()}
	slices.Sort(want)
	if list, err := client.MemberList(ctx); err != nil || !slices.Equal(listed(list.Members), want) || !slices.Equal(listed(voter.Members), want) {
		t.Fatalf("got %v, %v and %v, want %q", list, err, voter, want)
	}

	// etcdctl prints no token, and no name for other members that have not started.
	launch(b, b.advertise(), "--initial-cluster-state=existing", "--initial-cluster=a="+a.peer+",b="+b.peer+",="+c.peer)
	stopC := launch(c, c.advertise(), "--initial-cluster-state=existing", "--initial-cluster=a="+a.peer+",c="+c.peer)
	eventually(t, ctx, func() error {
		_, err := client.MemberPromote(ctx, learner.Member.ID)
		if errors.Is(err, rpctypes.ErrMemberNotLearner) { // an attempt that timed out has succeeded
			return nil
		}
		return err
	})
	awaitMembers(t, ctx, connect(t, c.client), a.String(), b.String(), c.String())
	eventually(t, ctx, func() error {
		st, err := client.Status(ctx, c.client)
		if err == nil && st.IsLearner {
			err = errors.New("c has no vote")
		}
		return err
	})
	if ids := awaitMembers(t, ctx, client, a.String(), b.String(), c.String()); ids["b"] != learner.Member.ID || ids["c"] != voter.Member.ID {
		t.Errorf("the IDs are %x, but MemberAdd returned %v and %v", ids, learner.Member, voter.Member)
	}

	// c learns its new URL from the others, although its flag is outdated.
	stopC()
	outdated := c.advertise()
	c.peer = freeURL(t, "https")
	update := func(id uint64, url string, want error) {
		t.Helper()
		eventually(t, ctx, func() error {
			if _, err := client.MemberUpdate(ctx, id, []string{url}); !errors.Is(err, want) {
				return fmt.Errorf("update to %s: got %v, want %v", url, err, want)
			}
			return nil
		})
	}
	update(voter.Member.ID, b.peer, rpctypes.ErrPeerURLExist)
	update(1, c.peer, rpctypes.ErrMemberNotFound)
	update(voter.Member.ID, "https://$(id):1", rpctypes.ErrMemberBadURLs)
	update(voter.Member.ID, c.peer, nil)
	update(voter.Member.ID, c.peer, nil)
	awaitMembers(t, ctx, client, a.String(), b.String(), c.String()) // a member that is down keeps its name
	if raceDetector {
		return
	}
	launch(c, outdated)
	moved := connect(t, c.client)
	awaitMembers(t, ctx, moved, a.String(), b.String(), c.String())
	eventually(t, ctx, func() error {
		_, err := moved.Put(ctx, "k", "v")
		return err
	})

	// a moves with its flag alone. The cluster needs the vote of c meanwhile.
	stopA()
	awaitMembers(t, ctx, connect(t, b.client), a.String(), b.String(), c.String())
	err = run(stoppedContext(t), a.flags("--peer-auto-tls", "--force-new-cluster"), noEnv, io.Discard, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "replkv recover") {
		t.Errorf("--force-new-cluster: %v", err)
	}
	old := a.peer
	a.peer, a.client = freeURL(t, "https"), freeURL(t, "http")
	launch(a, a.advertise())
	client = connect(t, a.client)
	awaitMembers(t, ctx, client, a.String(), b.String(), c.String())
	eventually(t, ctx, func() error { // the old URL is free once the leader has stored the new one
		_, err := client.MemberAddAsLearner(ctx, []string{old})
		return err
	})
}

// The cluster's token admits no member, neither a new one nor one that was removed. The members have
// separate certificates for accepting and for opening connections.
func TestJoinNeedsMemberAdd(t *testing.T) {
	t.Parallel()
	ctx, dir := patient(t), t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	authority := testcert.Issue(t, nil, x509.Certificate{})
	testcert.Write(t, authority, file("ca"), file("ca-key"))
	secure := []string{"--peer-trusted-ca-file", file("ca")}
	for flag, usage := range map[string]x509.ExtKeyUsage{"peer": x509.ExtKeyUsageServerAuth, "peer-client": x509.ExtKeyUsageClientAuth} {
		cert := testcert.Issue(t, authority, x509.Certificate{IPAddresses: []net.IP{{127, 0, 0, 1}}, ExtKeyUsage: []x509.ExtKeyUsage{usage}})
		testcert.Write(t, cert, file(flag), file(flag+"-key"))
		secure = append(secure, "--"+flag+"-cert-file="+file(flag), "--"+flag+"-key-file="+file(flag+"-key"))
	}
	a, b := newTestMember(t, "a", "https"), newTestMember(t, "b", "https")
	start(t, append(a.flags(secure...), a.advertise(), "--initial-cluster-token=mine")...)
	joining := append(b.flags(secure...), b.advertise(), "--initial-cluster-state=existing", "--initial-cluster=a="+a.peer+",b="+b.peer)
	client := connect(t, a.client)
	awaitMembers(t, ctx, client, a.String())
	refused := func(flags ...string) {
		t.Helper()
		flags = slices.Concat(joining, flags, []string{"--data-dir", t.TempDir()})
		if err := run(ctx, flags, noEnv, io.Discard, io.Discard); err == nil || !strings.Contains(err.Error(), "member add") {
			t.Fatalf("joining returned %v, want an error that names member add", err)
		}
		awaitMembers(t, ctx, client, a.String())
	}
	refused()
	refused("--initial-cluster-token=mine")

	must(t)(client.MemberAdd(ctx, []string{b.peer}))
	running, stop := context.WithCancel(ctx)
	defer stop()
	stopped := make(chan error, 1)
	go func() { stopped <- run(running, joining, noEnv, io.Discard, io.Discard) }()
	id := awaitMembers(t, ctx, client, a.String(), b.String())["b"]
	eventually(t, ctx, func() error {
		_, err := client.MemberRemove(ctx, id)
		if errors.Is(err, rpctypes.ErrMemberNotFound) { // an attempt that timed out has succeeded
			return nil
		}
		return err
	})
	stop()
	<-stopped // it may have noticed its removal
	refused("--initial-cluster-token=mine")
}
