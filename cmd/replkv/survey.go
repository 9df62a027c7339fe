package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	replkvv1 "github.com/replkv/replkv/api/replkv/v1"
	"github.com/replkv/replkv/internal/rpc/dial"
	"github.com/replkv/replkv/internal/upkeep/health"
	"github.com/replkv/replkv/kv"
)

// survey contains the members' responses to a status request.
type survey struct {
	health.Survey
	refused  error // set if a member has rejected the request for lack of permission
	unserved error // set if a server lacks the admin service
	proxied  int   // how many of the failures may be due to a proxy
}

func newSurvey(expiry time.Duration) *survey {
	return &survey{Survey: health.Survey{Now: time.Now(), Answers: map[string]*replkvv1.StatusResponse{}, Failures: map[string]dial.Reason{},
		Expiry: expiry, Suggest: suggest, GiveSecret: giveSecret}}
}

// report judges the responses.
func (s *survey) report() *report { return &report{s.Report()} }

// errNoLeader returns an ErrNoLeader with this text, or with the reasons if the command has been
// refused.
func (s *survey) errNoLeader(text string) error {
	if r := s.report(); r.Refused {
		return cannotConnect{reworded{r.Summary, kv.ErrNoLeader}}
	}
	return fmt.Errorf("%w: %s", kv.ErrNoLeader, text)
}

// survey asks the endpoints for their status, and then every other member that they know of.
func (c *connection) survey(ctx context.Context) (*survey, error) {
	if _, err := c.tls(); err != nil {
		return nil, err // every call would fail with this error
	}
	s := newSurvey(c.expiry)
	targets := map[string]string{} // address -> ID
	for _, addr := range c.endpoints {
		targets[addr] = ""
	}
	for len(targets) > 0 {
		c.askAll(ctx, s, targets)
		targets = map[string]string{}
		for _, m := range s.Table().GetMembers() {
			if _, failed := s.Failures[m.GetAddress()]; s.Answers[m.GetId()] == nil && !failed {
				targets[m.GetAddress()] = m.GetId()
			}
		}
	}
	if len(s.Answers) == 0 && s.refused != nil {
		return nil, s.refused
	}
	if len(s.Answers) == 0 && s.unserved != nil { // the cluster may be healthy
		return nil, s.unserved
	}
	if len(s.Answers) == 0 && s.proxied == len(s.Failures) { // so it may here
		addr := slices.Min(slices.Collect(maps.Keys(s.Failures)))
		return nil, fmt.Errorf("no member answers: %s: %s; %s", addr, s.Failures[addr].Text, dial.BypassProxy)
	}
	return s, nil
}

// surveyRounds divides a survey's time, so that some is left for other members if one does not
// respond.
const surveyRounds = 3

// askAll asks several members concurrently.
func (c *connection) askAll(ctx context.Context, s *survey, targets map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout/surveyRounds)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for addr, id := range targets {
		wg.Go(func() {
			res, err := c.ask(ctx, addr, id)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				why := reason(err)
				if proxy := dial.Proxy(addr); proxy != "" && why.Kind.MayBeProxy() {
					why.Text, s.proxied = dial.ThroughProxy(proxy, why.Text), s.proxied+1
				}
				s.Failures[addr] = why
				if errors.As(err, new(usageError)) {
					s.refused = err
				} else if errors.As(err, new(unserved)) {
					s.unserved = err
				}
				return
			}
			// If a member and a copy of it both answer, the one that does not work must not be
			// hidden.
			if other := s.Answers[res.GetId()]; other == nil || other.GetReady() || other.GetAddress() == res.GetAddress() {
				s.Answers[res.GetId()] = res
			}
			if id != "" && res.GetId() != id {
				s.Failures[addr] = dial.Reason{Text: "member " + res.GetId() + " answers there"}
			}
		})
	}
	wg.Wait()
}
