package lifecycle

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/testkit/membucket"
)

// bucketSettings describes a bucket while it works.
type bucketSettings struct {
	roundTrip time.Duration // on average
	baseTime  time.Duration // for the upload of a base backup
	unsorted  bool          // its listings are
}

func (b bucketSettings) String() string {
	return fmt.Sprintf("bucket %v, bases %v, unsorted listings %v", b.roundTrip, b.baseTime, b.unsorted)
}

// symptom is what happens to a request during an outage.
type symptom string

const (
	refuses      symptom = "refuses"
	hangs        symptom = "hangs in"
	losesAnswers symptom = "loses the answers to"
	crawls       symptom = "crawls in" // an upload makes progress, but does not end
	flickers     symptom = "often fails"
)

// outage is a fault of the bucket.
type outage struct {
	symptom symptom
	verb    string    // "" means all requests
	only    *machine  // nil means all machines
	before  time.Time // if it is set, later processes are spared, as when credentials expire
	until   time.Time
}

func (o *outage) affects(p *process, verb string) bool {
	return time.Now().Before(o.until) &&
		(o.verb == "" || o.verb == verb) &&
		(o.only == nil || o.only == p.machine) &&
		(o.before.IsZero() || p.started.Before(o.before))
}

// provider makes a bucket as slow and as unreliable as a remote one.
type provider struct {
	bucketSettings
	dice   *dice
	bucket membucket.Bucket // without any of that
	failed deadline         // the end of the latest outage

	mu      sync.Mutex // protects the field below
	outages []outage
}

func (s *site) beginOutage(o outage, d time.Duration) {
	s.faultsEnd.extend(d)
	s.provider.failed.extend(d)
	o.until = time.Now().Add(d)
	s.provider.mu.Lock()
	defer s.provider.mu.Unlock()
	s.provider.outages = append(s.provider.outages, o)
}

// outageFor returns the outage that affects a request, or zero.
func (v *provider) outageFor(p *process, verb string) outage {
	v.mu.Lock()
	defer v.mu.Unlock()
	if i := slices.IndexFunc(v.outages, func(o outage) bool { return o.affects(p, verb) }); i >= 0 {
		return v.outages[i]
	}
	return outage{}
}

// link is the archive.Bucket of one process. Nothing passes it once the process has ended.
type link struct {
	*provider
	p *process
}

// call does a request in the middle of a round trip.
func (l link) call(ctx context.Context, verb, name string, request func() error) error {
	l.p.site.notice(l.p, verb+" "+name)
	way := spread(l.dice, l.roundTrip/4, l.roundTrip)
	if err := l.p.sleep(ctx, way); err != nil {
		return err
	}
	o := l.outageFor(l.p, verb)
	if o.symptom == flickers {
		o.symptom = pick(l.dice, "", "", refuses, losesAnswers)
	}
	var err error
	switch o.symptom {
	case hangs:
		way, err = time.Until(o.until), membucket.ErrFault
	case refuses:
		err = membucket.ErrFault
	case losesAnswers:
		_ = request() // nobody hears its result
		err = membucket.ErrFault
	default:
		err = request()
	}
	if (verb == "put" || verb == "delete") && !strings.HasPrefix(name, "alive/") {
		slog.New(l.p.site.Log(l.p.id)).Info("bucket: "+verb+" "+name, "error", err)
	}
	if lost := l.p.sleep(ctx, way); lost != nil {
		return lost
	}
	return err
}

// transferStep is how often a slow upload makes progress.
const transferStep = 4 * second

func isBase(name string) bool { return strings.HasSuffix(name, ".base") }

// Put implements archive.Bucket.
func (l link) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	var left time.Duration
	if o := l.outageFor(l.p, "put"); o.symptom == crawls {
		left = time.Until(o.until)
	}
	if isBase(name) {
		left += l.baseTime
	}
	for ; left > 0; left -= transferStep {
		if err := l.p.sleep(ctx, min(left, transferStep)); err != nil {
			return err
		}
		r.(archive.Upload).Progress()
	}
	content, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return l.call(ctx, "put", name, func() error { return l.bucket.Put(ctx, name, bytes.NewReader(content), size) })
}

// Get implements archive.Bucket. A base arrives ten times as fast as it is uploaded.
func (l link) Get(ctx context.Context, name string) (body io.ReadCloser, err error) {
	err = l.call(ctx, "get", name, func() (err error) {
		body, err = l.bucket.Get(ctx, name)
		return err
	})
	if err == nil && isBase(name) {
		err = l.p.sleep(ctx, l.baseTime/10)
	}
	if err != nil {
		return nil, err
	}
	return body, nil
}

// List implements archive.Bucket.
func (l link) List(ctx context.Context, prefix, after string) iter.Seq2[archive.Object, error] {
	return func(yield func(archive.Object, error) bool) {
		var list []archive.Object
		err := l.call(ctx, "list", prefix, func() error {
			for o, err := range l.bucket.List(ctx, prefix, after) {
				if err != nil {
					return err
				}
				list = append(list, o)
			}
			return nil
		})
		if err != nil {
			yield(archive.Object{}, err)
			return
		}
		if l.unsorted {
			list = shuffled(l.dice, list)
		}
		for _, o := range list {
			if !yield(o, nil) {
				return
			}
		}
	}
}

// Delete implements archive.Bucket.
func (l link) Delete(ctx context.Context, name string) error {
	return l.call(ctx, "delete", name, func() error {
		if isBase(name) {
			l.p.site.Count(countPruned)
		}
		return l.bucket.Delete(ctx, name)
	})
}
