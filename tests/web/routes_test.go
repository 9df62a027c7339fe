package web

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/bridge/hook"
	"github.com/replkv/replkv/internal/testkit/sweep"
	"github.com/replkv/replkv/store/disk"
)

const notDone = `"outcome":"OUTCOME_NOT_DONE","reason":`

func TestKeys(t *testing.T) {
	withSite(t, 1, func(s *site) {
		if got := s.want(404, notDone+`"NOT_FOUND"`, "GET /v1/keys/k", ""); got.header.Get("Replkv-Revision") != "0" {
			s.Errorf("a missing key has %v", got.header)
		}
		rev := s.set("other", "") + 1
		s.want(200, fmt.Sprintf(`{"revision":%d}`, rev), "PUT /v1/keys/k?if-revision=0", "<html>")
		s.want(409, notDone+`"CONFLICT"`, "PUT /v1/keys/k?if-revision=0", "second")
		for method, body := range map[string]string{"GET": "<html>", "HEAD": ""} {
			got := s.want(200, "", method+" /v1/keys/k", "")
			if h := got.header; got.body != body || h.Get("Replkv-Revision") != fmt.Sprint(rev) || h.Get("Content-Type") != "application/octet-stream" || h.Get("Content-Length") != "6" {
				s.Errorf("%s: %+v", method, got)
			}
		}
		s.want(400, notDone+`"INVALID_ARGUMENT"`, "DELETE /v1/keys/k", "if-revision=1")
		if got := s.send("DELETE /v1/keys/k", chunked("if-revision=1")); got.status != 400 {
			s.Errorf("DELETE with chunks: %+v", got)
		}
		s.want(409, "CONFLICT", fmt.Sprint("DELETE /v1/keys/k?if-revision=", rev+1), "")
		s.want(200, fmt.Sprintf(`{"deleted":1,"revision":%d}`, rev+1), fmt.Sprint("DELETE /v1/keys/k?if-revision=", rev), "")
		s.want(200, `{"deleted":0,`, "DELETE /v1/keys/k", "")

		s.want(200, "", "PUT /v1/keys/brief?ttl=10s", "")
		s.want(200, "", "PUT /v1/keys/kept?ttl=10s", "")
		s.want(200, "", "PUT /v1/keys/kept", "")
		s.want(400, "allows its clients at most", "PUT /v1/keys/kept?ttl=31d", "")
		s.want(200, "", "GET /v1/keys/brief", "")
		time.Sleep(15 * time.Second)
		s.want(404, "", "GET /v1/keys/brief", "")
		s.want(200, "", "GET /v1/keys/kept", "")
	})
}

func TestSizes(t *testing.T) {
	withSite(t, 1, func(s *site) {
		for _, size := range []int{0, 16 << 10, 16<<10 + 1, 1 << 20} {
			value := strings.Repeat("v", size)
			s.want(200, "", "PUT /v1/keys/whole", value)
			s.send("PUT /v1/keys/chunked", chunked(value))
			for _, key := range []string{"whole", "chunked"} {
				if got := s.send("GET /v1/keys/"+key, nil); got.body != value {
					s.Errorf("%s has %d bytes, want %d", key, len(got.body), size)
				}
			}
		}
		large := strings.Repeat("v", 1<<20+1)
		s.want(413, notDone+`"TOO_LARGE"`, "PUT /v1/keys/large", large)
		s.want(413, "package blob", "PUT /v1/keys/large", large, "Expect", "100-continue")
		if got := s.send("PUT /v1/keys/large", chunked(large)); got.status != 413 {
			s.Errorf("too many chunks: %+v", got)
		}
		s.want(200, "", "PUT /v1/keys/"+strings.Repeat("%00", 4096), "")
		s.want(413, "", "PUT /v1/keys/"+strings.Repeat("k", 4097), "")
		s.want(413, "", "GET /v1/keys?wait=1&prefix="+strings.Repeat("k", 100_000), "")
		s.want(413, "", "GET /v1/keys?wait=1", "", slices.Repeat([]string{"Name", ""}, 1000)...)
		for _, head := range []string{"Transfer-Encoding: chunked\r\nTrailer: " + strings.Repeat("t", 50_000), strings.Repeat("Name:\r\n", 1000) + "Content-Length: 1"} {
			began := time.Now()
			if got := s.stall("PUT /v1/keys/large HTTP/1.1\r\nHost: a\r\n" + head + "\r\n\r\n").status(); got != 413 || time.Since(began) > time.Second {
				s.Errorf("%.40q gets %d after %v", head, got, time.Since(began))
			}
		}

		// This client reads only once it has sent everything.
		patient := s.stall(fmt.Sprintf("PUT /v1/keys/large HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", len(large), large))
		if err := <-patient.sent; err != nil || patient.status() != 413 {
			s.Errorf("the client does not learn why it is refused: %v", err)
		}
		broken := s.stall("PUT /v1/keys/large HTTP/1.1\r\nHost: a\r\nContent-Length: 10\r\n\r\nhalf")
		s.must(<-broken.sent)
		broken.Close()
		time.Sleep(time.Second)
		s.want(404, "", "GET /v1/keys/large", "")
	})
}

func TestPagesShowOneRevision(t *testing.T) {
	sweep.Heavy(t)
	for name, c := range map[string]struct{ keys, size int }{"many": {2500, 1}, "large": {5, 600_000}} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 1, func(s *site) {
				var want, got []string
				w := replkv.NewBulkWriter(s.Context(), s.db)
				for i := range c.keys {
					want = append(want, fmt.Sprintf("p/%04d", i))
					s.must(w.Set(want[i], []byte(strings.Repeat("v", c.size))))
				}
				s.must(w.Flush())
				rev := s.set("p0", "outside")
				first := s.list("?prefix=p/")
				if n := s.logged(`range read.*CN=all.*audit=bulk`); n != 1 {
					s.Errorf("the first page has %d lines in the audit log", n)
				}
				for p := first; ; p = s.list(p.Next) {
					for _, item := range p.Items {
						got = append(got, item.Key)
					}
					if p.Revision != rev {
						s.Errorf("a page has revision %d, want %d", p.Revision, rev)
					}
					if p.Next == "" {
						break
					}
					s.set(fmt.Sprint("p/new", len(got)), "")
				}
				if !slices.Equal(got, want) {
					s.Errorf("the pages have %d keys, want %d", len(got), len(want))
				}
				s.must(s.db.Compact(s.Context(), s.set("p0", "")))
				s.want(410, notDone+`"COMPACTED"`, "GET /v1/keys"+first.Next, "")
				s.want(200, `"items":[]}`, "GET /v1/keys?prefix=none", "")
			})
		})
	}
}

func TestWait(t *testing.T) {
	sweep.Heavy(t)
	withSite(t, 3, func(s *site) {
		old := s.set("a/k", "old")
		poll := fmt.Sprint("GET /v1/keys?prefix=a/&wait=", old)
		began := time.Now()
		waiting := s.later(poll)
		s.set("b/k", "")
		if got := <-waiting; !strings.Contains(got.body, `"old"`) || time.Since(began).Round(time.Second) != 50*time.Second {
			s.Errorf("without a change, after %v: %+v", time.Since(began), got)
		}
		began = time.Now()
		waiting = s.later(poll)
		_, err := s.DB(1).Delete(s.Context(), "a/k")
		s.must(err)
		if got := <-waiting; !strings.Contains(got.body, `"items":[]`) {
			s.Errorf("after a deletion: %+v", got)
		}
		s.want(200, `"items":[]`, poll, "")
		now := s.set("b/k", "")
		s.must(s.db.Compact(s.Context(), now))
		s.Quiesce() // a follower applies it a moment later
		s.want(200, "", fmt.Sprint("GET /v1/keys?prefix=c/&wait=", old), "")
		s.want(400, "FUTURE_REVISION", fmt.Sprint("GET /v1/keys?wait=", now+1), "")
		if took := time.Since(began); took > 5*time.Second {
			s.Errorf("lists that need not wait have taken %v", took)
		}
	})
}

func TestMemberThatIsCutOff(t *testing.T) {
	sweep.Heavy(t)
	withSite(t, 3, func(s *site) {
		s.Lead(0)
		began := time.Now()
		waiting := s.later(fmt.Sprint("GET /v1/keys?prefix=k&wait=", s.set("k", "old")))
		s.Partition([]int{0}, []int{1, 2})
		s.want(503, `"outcome":"OUTCOME_UNKNOWN"`, "PUT /v1/keys/other", "")
		_, err := s.DB(1).Set(s.Context(), "k", []byte("new"))
		s.must(err)
		if got := <-waiting; got.status != 503 || time.Since(began) >= 20*time.Second {
			s.Errorf("a list has waited for %v: %+v", time.Since(began), got)
		}
		s.want(503, "OUTCOME_NOT_DONE", "GET /v1/keys/k", "")
		s.want(503, "OUTCOME_NOT_DONE", "GET /v1/keys?prefix=k", "")
		s.Heal()
		s.WaitReady()
		s.want(200, "new", "GET /v1/keys/k", "")
	})
}

// A new member does not know the cluster's format, which the writes of a credential depend on.
func TestMemberThatHasNeverHadALeader(t *testing.T) {
	withSite(t, 1, func(s *site) {
		peers := newPort(s.T)
		db, err := replkv.Open(hook.WithEdges(replkv.Config{Dir: "data", ID: "a", Peers: "a=" + portAddr + ",b=b:1,c=c:1", Voters: 3, Secret: s.secret,
			Listener: peers, Dial: peers.network.Dialer("member"), Logger: slog.New(slog.NewTextHandler(s, nil))}, hook.Edges{FS: disk.NewMem()}))
		s.must(err)
		defer db.Close()
		port := newPort(s.T)
		go db.ServeHTTPS(port)
		shop := newCaller(s.T, port, s.credential("shop", "shop/"))
		for _, method := range []string{"GET", "PUT", "DELETE"} {
			shop.want(503, "OUTCOME_NOT_DONE", method+" /v1/keys/shop/k", "")
		}
		shop.want(403, "", "PUT /v1/keys/bank/k", "")
		if n := s.logged("audit=refused"); n != 1 {
			s.Errorf("the audit log has %d refusals", n)
		}
	})
}

// The Shutdown takes long, because a write waits for the quorum.
func TestStoppingEndsWaits(t *testing.T) {
	withSite(t, 3, func(s *site) {
		s.Lead(0)
		waiting := s.later(fmt.Sprint("GET /v1/keys?prefix=a&wait=", s.set("a", "")))
		s.Partition([]int{0}, []int{1, 2})
		go s.db.Set(s.Context(), "b", nil)
		time.Sleep(time.Millisecond)
		began := time.Now()
		go s.db.Shutdown(s.Context())
		if got := <-waiting; got.status != 503 || !strings.Contains(got.body, "CLOSED") || time.Since(began) > 0 || s.db.Err() != nil {
			s.Errorf("after %v: %+v, and the store has %v", time.Since(began), got, s.db.Err())
		}
	})
}

func TestRights(t *testing.T) {
	withSite(t, 1, func(s *site) {
		rev := s.set("bank/k", "")
		shop := newCaller(s.T, s.port, s.credential("shop", "shop/"))
		shop.want(200, "", "PUT /v1/keys/shop/k", "")
		lines := []string{"GET /v1/keys/bank/k", "GET /v1/keys/bank/none", "PUT /v1/keys/bank/k", "DELETE /v1/keys/bank/k", "GET /v1/keys", "GET /v1/keys?prefix=shop&wait=1"}
		for _, line := range lines {
			if got := shop.want(403, notDone+`"PERMISSION_DENIED"`, line, ""); got.header.Get("Replkv-Revision") != "" {
				s.Errorf("%s tells %v", line, got.header)
			}
		}
		if n := s.logged(`call refused.*CN=shop.*audit=refused`); n != len(lines) {
			s.Errorf("the audit log has %d of %d refusals", n, len(lines))
		}
		stranger := s.credential("stranger", "")
		stranger.Certificates = nil
		newCaller(s.T, s.port, stranger).want(0, "", "GET /v1/keys/bank/k", "")
		if s.logged(`handshake failed.*audit=refused`) != 1 || s.logged("level=ERROR") > 0 {
			s.Errorf("after a failed handshake, the log is:\n%s", &s.log)
		}

		waiting := shop.later(fmt.Sprint("GET /v1/keys?prefix=shop/&wait=", rev+1))
		s.must(os.WriteFile(s.refused, []byte("shop"), 0o600))
		began := time.Now()
		if got := <-waiting; got.status != 0 || time.Since(began) > 5*time.Second {
			s.Errorf("%v after the lock-out: %+v", time.Since(began), got)
		}
		shop.want(0, "", "GET /v1/keys/shop/k", "")
	})
}

func TestPagesOfBrowsers(t *testing.T) {
	withSite(t, 1, func(s *site) {
		for _, from := range []string{"cross-site", "same-site", "same-origin"} {
			s.want(403, "another origin", "PUT /v1/keys/k", "v", "Sec-Fetch-Site", from)
			s.want(403, "another origin", "GET /v1/keys/k", "", "Sec-Fetch-Site", from)
		}
		s.want(404, "", "GET /v1/keys/k", "", "Sec-Fetch-Site", "none")
	})
}

func TestServeHTTPSNeedsASecret(t *testing.T) {
	withApplication(t, func(a *application) {
		if err := a.db.ServeHTTPS(a.port); !errors.Is(err, replkv.ErrInvalidConfig) {
			t.Errorf("got %v", err)
		}
	})
}
