package firststeps

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
	"github.com/replkv/replkv/internal/testkit/sweep"
)

// logged is a site whose members write to one log.
type logged struct {
	*site
	log process.Log
	dbs map[string]*replkv.DB
}

func runLogged(t *testing.T, name string, test func(*logged)) {
	run(t, name, func(s *site) { test(&logged{site: s, dbs: map[string]*replkv.DB{}}) })
}

func (s *logged) start(cfg replkv.Config) {
	cfg.Logger = slog.New(slog.NewTextHandler(&s.log, nil))
	s.dbs[cfg.Dir] = s.open(cfg)
}

// startAll starts the three members with a pause between them, as a person or an orchestrator does.
func (s *logged) startAll(pause time.Duration) {
	for _, id := range []string{"a", "b", "c"} {
		s.start(s.listed(id, id, three))
		time.Sleep(pause)
	}
	s.write()
}

func (s *logged) write() {
	s.healthy(s.dbs["a"], s.dbs["b"], s.dbs["c"])
	s.must(errOf(s.dbs["b"].Set(s.Context(), "k", nil)))
	time.Sleep(5 * time.Second) // so that the followers have connected to each other again, and hear of each other's stops
}

func (s *logged) stop(id string) {
	ctx, cancel := context.WithTimeout(s.Context(), 25*time.Second)
	defer cancel()
	if err := s.dbs[id].Shutdown(ctx); err != nil {
		s.Error(err)
	}
}

func (s *logged) stopAll(pause time.Duration) {
	var stopping sync.WaitGroup
	for _, id := range []string{"a", "b", "c"} {
		stopping.Go(func() { s.stop(id) })
		time.Sleep(pause)
	}
	stopping.Wait()
}

var (
	warning = regexp.MustCompile(`level=(WARN|ERROR)`)
	// unreadable matches gRPC's wrapping of errors, and Go's notation for structs.
	unreadable = regexp.MustCompile(`rpc error|desc =|\{\w+[: ]|0x[0-9a-f]{6}`)
)

func (s *logged) hasNo(patterns ...*regexp.Regexp) {
	s.Helper()
	for line := range strings.Lines(s.log.String()) {
		for _, p := range patterns {
			if p.MatchString(line) {
				s.Errorf("the log has %s", line)
				break
			}
		}
	}
}

func TestNoWarningWithoutAFault(t *testing.T) {
	sweep.Heavy(t)
	for _, pause := range []time.Duration{0, 4 * time.Second} {
		brief := min(pause, 50*time.Millisecond) // a member that runs for long without a quorum has a real fault to report
		runLogged(t, "a start, a rollout, a stop and a restart, with pauses of "+pause.String(), func(s *logged) {
			s.startAll(pause)
			for _, id := range []string{"a", "b", "c"} {
				s.stop(id)
				time.Sleep(pause)
				s.start(s.listed(id, id, three))
				s.write()
			}
			s.stopAll(brief)
			s.startAll(brief)
			s.stopAll(0)
			s.hasNo(warning, unreadable)
		})
		runLogged(t, "the tutorial's single store grows to three, with pauses of "+pause.String(), func(s *logged) {
			alone := s.alone("a")
			alone.ID = "a"
			s.start(alone)
			s.must(errOf(s.dbs["a"].Set(s.Context(), "k", nil)))
			s.stop("a")
			s.startAll(pause)
			s.stopAll(brief)
			s.hasNo(warning, unreadable)
		})
	}
}

// warns waits for a warning, and checks how long that has taken.
func (s *logged) warns(text string, least, most time.Duration) {
	s.Helper()
	began, line := time.Now(), regexp.MustCompile(`level=WARN msg="`+text)
	for !line.MatchString(s.log.String()) && time.Since(began) <= most {
		time.Sleep(100 * time.Millisecond)
	}
	if took := time.Since(began); took < least || took > most {
		s.Errorf("after %v, the log is:\n%s", took, &s.log)
	}
	s.hasNo(unreadable)
}

func TestFaultsAreWarnedOf(t *testing.T) {
	sweep.Heavy(t)
	runLogged(t, "a member crashes", func(s *logged) {
		s.startAll(0)
		s.must(s.dbs["c"].Close())
		s.warns(`peer unreachable" member=. peer=c error=`, 0, 5*time.Second)
	})
	runLogged(t, "a member does not come back", func(s *logged) {
		s.startAll(0)
		s.stop("c")
		s.warns(`peer unreachable" member=. peer=c error=.*connection refused`, 50*time.Second, 80*time.Second)
	})
	runLogged(t, "the others never start", func(s *logged) {
		s.start(s.listed("a", "a", three))
		s.warns("this member belongs to no cluster yet", 50*time.Second, 80*time.Second)
	})
	runLogged(t, "a member has another secret", func(s *logged) {
		s.start(s.listed("a", "a", three))
		s.secret = secret.Generate()
		s.start(s.listed("b", "b", three))
		s.warns(`peer unreachable" member=a .*different secret`, 0, 10*time.Second)
	})
}
