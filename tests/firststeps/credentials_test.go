package firststeps

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/queue"
)

func (s *site) client(lifetime time.Duration) *client.Client {
	a, err := secret.Parse(s.secret)
	s.must(err)
	text, err := a.Issue(secret.Rights{Name: "app", Write: []string{""}, Status: true, Expires: time.Now().Add(lifetime)})
	s.must(err)
	c, err := client.Dial(client.Config{Endpoints: []string{"passthrough:///a:1", "passthrough:///b:1", "passthrough:///c:1"}, Secret: text,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(s.net.Dialer("app"))}})
	s.must(err)
	s.Cleanup(func() { c.Close() })
	return c
}

// follow starts a Mirror and a busy worker. The function returns the errors of those that have
// ended.
func (s *site) follow(c *client.Client) func() (mirror, worker error) {
	m, err := replkv.Table[int]{Store: c, Prefix: "config/"}.Mirror(s.Context())
	s.must(err)
	q := queue.Queue[int]{Store: c, Prefix: "jobs/"}
	s.must(errOf(q.Enqueue(s.Context(), 1)))
	worked, end := context.WithCancelCause(context.Background())
	go func() {
		end(q.Work(s.Context(), 1, func(context.Context, *queue.Job[int]) error { return queue.Postpone(200 * time.Millisecond) }))
	}()
	s.Cleanup(func() { <-worked.Done() })
	return func() (error, error) {
		_, _, err := m.All()
		return err, context.Cause(worked)
	}
}

func (s *site) denied(text string, errs ...error) {
	s.Helper()
	for i, err := range errs {
		if s.advised(err, text); !errors.Is(err, replkv.ErrPermissionDenied) || !errors.Is(err, replkv.ErrNoLeader) {
			s.Errorf("error %d lacks a cause: %v", i, err)
		}
	}
}

func (s *site) bothEnd(text string, ended func() (error, error)) {
	s.Helper()
	s.await("the Mirror and the worker to end", func() bool { m, w := ended(); return m != nil && w != nil })
	m, w := ended()
	s.denied(text, m, w)
}

func TestCredentialEnds(t *testing.T) {
	run(t, "it expires while a member is down", func(s *site) {
		dbs, _ := s.cluster()
		s.must(dbs[2].Shutdown(s.Context()))
		c, ctx := s.client(30*time.Second), s.Context()
		ended := s.follow(c)
		warns := func() bool { return len(dbs[0].Status().ExpiringCredentials) > 0 }
		if warns() {
			s.Error("a new credential counts as expiring")
		}
		s.await("the warning", warns)
		s.bothEnd("app expired at", ended)
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		s.denied("app expired at", errOf(c.Get(brief, "k")), errOf(c.Get(ctx, "k")), errOf(c.Set(ctx, "k", nil)), errOf(c.Count(ctx, replkv.All())), c.Ready(ctx))
	})
	run(t, "one member refuses it, and then two", func(s *site) {
		dbs, refused := s.cluster()
		time.Sleep(700 * time.Millisecond) // so that the member answers some calls before it closes the connection
		ended := s.follow(s.client(time.Hour))
		s.must(os.WriteFile(refused[0], []byte("app"), 0o600))
		time.Sleep(5 * time.Second)
		s.net.Isolate("b")
		s.must(dbs[2].Close())
		time.Sleep(30 * time.Second)
		s.must(errors.Join(ended()))
		s.must(os.WriteFile(refused[1], []byte("app"), 0o600))
		s.net.Heal()
		s.bothEnd("did not accept the credential app", ended)
	})
	run(t, "a write is in doubt", func(s *site) {
		dbs, _ := s.cluster()
		c := s.client(3 * time.Second)
		s.must(errOf(c.Set(s.Context(), "k", nil)))
		s.must(errors.Join(dbs[1].Close(), dbs[2].Close()))
		_, err := c.Set(s.Context(), "k", nil)
		if s.denied("app expired at", err); !errors.Is(err, replkv.ErrOutcomeUnknown) {
			s.Errorf("the outcome must be unknown: %v", err)
		}
	})
}
