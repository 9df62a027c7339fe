package statuspage

import (
	"errors"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/encrypt"
	"github.com/replkv/replkv/queue"
	"github.com/replkv/replkv/replkvtest"
)

var anyLink = regexp.MustCompile(`(?:href|src|action)="([^"]*)"`)

// crawl follows all links from the root of a page. It returns the text of all that they lead to, and
// the links to other sites.
func crawl(t *testing.T, h http.Handler, root string) (text string, external []string) {
	t.Helper()
	var all strings.Builder
	seen := map[string]bool{root: true}
	for todo := []string{root}; len(todo) > 0; todo = todo[1:] {
		body := get(t, h, todo[0])
		if !strings.Contains(todo[0], "/static/") {
			all.WriteString(body)
		}
		if !strings.HasPrefix(body, "<!doctype html>") {
			continue
		}
		base, _ := url.Parse(todo[0])
		for _, m := range anyLink.FindAllStringSubmatch(body, -1) {
			target, err := base.Parse(html.UnescapeString(m[1]))
			switch {
			case err != nil:
				t.Fatalf("%s has a bad link: %v", base, err)
			case seen[target.String()]:
			case target.Host != "":
				external = append(external, target.String())
			case !strings.HasPrefix(target.Path, root):
				t.Fatalf("%s links to %s, which is outside the page", base, target)
			default:
				todo = append(todo, target.String())
			}
			seen[target.String()] = true
		}
	}
	return all.String(), external
}

func TestInAnApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := replkvtest.NewCluster(t, 3), t.Context()
		db := c.DB(0)
		cipher, err := encrypt.New("kq3Vx8LmZ2pR7tYwB5nHd9FjC4sGa6UeK1oXiT0vNzM")
		if err != nil {
			t.Fatal(err)
		}
		tokens := replkv.Table[string]{
			Store:  db,
			Prefix: "tokens/",
			Codec:  cipher.Codec(nil),
		}
		if _, err := tokens.Set(ctx, "ann", strings.Repeat("classified ", 1000)); err != nil {
			t.Fatal(err)
		}
		set(t, db, "payroll/ann", "classified")
		sealedJobs := queue.Queue[string]{
			Store:  db,
			Prefix: "sealed/",
			Codec:  cipher.Codec(nil),
		}
		hiddenJobs := queue.Queue[string]{Store: db, Prefix: "payroll/jobs/"}
		mails := queue.Queue[string]{Store: db, Prefix: "mails/"}
		sealedID, hiddenID, mailID := enqueue(t, sealedJobs, "classified"), enqueue(t, hiddenJobs, "classified"), enqueue(t, mails, "classified")
		if err := errors.Join(hiddenJobs.Pause(ctx), mails.PauseGroup(ctx, "classified")); err != nil {
			t.Fatal(err)
		}
		page := New(db, Options{
			Keys: true,
			Hide: regexp.MustCompile(`^(payroll|mails/values|mails/paused)/`).MatchString,
			MemberURL: func(m replkv.Member) string {
				return map[string]string{"m1": "https://m1.example/admin/kv/"}[m.ID]
			},
		})
		mux := http.NewServeMux()
		mux.Handle("/admin/kv/", http.StripPrefix("/admin/kv", page))

		text, external := crawl(t, mux, "/admin/kv/")
		wants(t, text, "tokens/ann", "(encrypted, ", "<h2>"+sealedID, "<h2>"+mailID, "The value is hidden", "Download the whole value")
		lacks(t, text, "classified", "payroll", hiddenID)
		lacks(t, get(t, page, "/key?key=tokens/ann"), "more bytes")
		if len(external) != 1 || external[0] != "https://m1.example/admin/kv/" {
			t.Errorf("the links to other sites are %q", external)
		}
		for _, guess := range []string{"/value?key=payroll/ann", "/key?name=payroll/ann", "/value?key=mails/values/" + mailID, "/jobs?queue=payroll/jobs/&state=ready"} {
			w := httptest.NewRecorder()
			page.ServeHTTP(w, httptest.NewRequest("GET", guess, nil))
			lacks(t, w.Body.String(), "classified", hiddenID, "Ready 1", "is paused", "hides")
		}
	})
}

// The page links to the manual through a verdict. Package health checks the anchors of the verdicts
// that this test does not cause.
func TestLinksIntoTheManual(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		c.Lead(0)
		enqueue(t, queue.Queue[string]{Store: c.DB(0), Prefix: "mails/"}, "hello")
		h := New(c.DB(0), Options{Keys: true})
		for _, step := range []struct {
			verdict string
			cause   func()
		}{
			{"Degraded", func() { c.Crash(1) }},
			{"Electing", func() { c.Crash(2) }},
			{"No quorum", func() { time.Sleep(time.Second) }},
			{"Stopped", func() { c.Stop(0) }},
		} {
			step.cause()
			waitForEvent(t, h, "<title>"+step.verdict)
			_, links := crawl(t, h, "/")
			if len(links) == 0 {
				t.Errorf("%s: the page has no link to the manual", step.verdict)
			}
			for _, link := range links {
				file, anchor, _ := strings.Cut(strings.TrimPrefix(link, "https://github.com/replkv/replkv/blob/main/"), "#")
				manual, err := os.ReadFile("../" + file)
				heading := "\n## " + strings.ReplaceAll(anchor, "-", " ") + "\n"
				if err != nil || !strings.Contains(strings.ToLower(string(manual)), heading) {
					t.Errorf("%s: %s leads to no section: %v", step.verdict, link, err)
				}
			}
		}
	})
}
