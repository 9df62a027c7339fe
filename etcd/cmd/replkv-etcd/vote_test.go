package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
)

// TestAddedMemberVotesOnceHealthy also checks that --require-member-add refuses a member that was not added.
func TestAddedMemberVotesOnceHealthy(t *testing.T) {
	t.Parallel()
	ctx, a, b := patient(t), newTestMember(t, "a", "http"), newTestMember(t, "b's", "http")
	start(t, a.flags(a.advertise(), "--require-member-add")...)
	c := connect(t, a.client)
	awaitMembers(t, ctx, c, a.String())
	join := b.flags(b.advertise(), "--initial-cluster-state=existing", fmt.Sprintf("--initial-cluster=a=%s,b's=%s", a.peer, b.peer))
	err := run(ctx, join, noEnv, io.Discard, io.Discard)
	if got, want := pasted(t, err, "etcdctl"), []string{"--endpoints", a.client, "member", "add", "--peer-urls", b.peer, "--", b.name}; !slices.Equal(got, want) {
		t.Fatalf("%v suggests %q", err, got)
	}
	must(t)(c.MemberAdd(ctx, []string{b.peer}))
	start(t, join...)
	votes := func(when string) {
		st, err := replkvv1.NewClusterClient(dialPlain(t, a.client)).Status(ctx, &replkvv1.StatusRequest{})
		if err != nil || len(st.Members) != 2 || !st.Members[0].Voter || !st.Members[1].Voter {
			t.Errorf("when b %s, the members are %v, %v", when, st.GetMembers(), err)
		}
	}
	var wg sync.WaitGroup
	for when, seen := range map[string]func() bool{
		"is healthy": func() bool { return strings.Contains(get(ctx, nil, b.client+"/health"), `"true"`) },
		"serves reads": func() bool {
			_, err := pb.NewKVClient(dialPlain(t, b.client)).Range(ctx, &pb.RangeRequest{Key: []byte("health")})
			return err == nil
		},
		"is listed as started": func() bool {
			list, err := c.MemberList(ctx)
			return err == nil && slices.Contains(listed(list.Members), b.String())
		},
	} {
		wg.Go(func() {
			for ctx.Err() == nil && !seen() {
				time.Sleep(5 * time.Millisecond)
			}
			votes(when)
		})
	}
	wg.Wait()
}
