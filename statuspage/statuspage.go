package statuspage

import (
	"bytes"
	"cmp"
	"embed"
	"encoding/json"
	"html/template"
	"net/http"
	"strconv"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/internal/base/input"
	"github.com/replkv/replkv/internal/inventory"
	"github.com/replkv/replkv/internal/serve/web"
	"github.com/replkv/replkv/queue"
)

// Options configures what the page shows. All fields are optional.
type Options struct {
	// Events contains the events to show. Without it, the page shows only the last election.
	Events *Recorder
	// Keys enables the key browser, which shows all keys, values, queues and indexes to anyone who can open the page.
	Keys bool
	// Hide reports whether the key browser must leave a key out of its lists, and must not show its value. It may be nil.
	// A folder is left out if its first 1,000 keys are all hidden, and a queue if all its keys are. The list of a queue's jobs
	// leaves out the same keys and values, but its counts include them. A job's error is in another key
	// than its value, so hide the whole queue if errors may quote values.
	// Hiding a table's whole prefix also hides its indexes, unless it has its own IndexPrefix,
	// or is in a Sub whose prefix ends with a letter or a digit.
	Hide func(key string) bool
	// MemberURL returns the address of another member's status page, or "" if it has none. The page
	// links to that address.
	MemberURL func(replkv.Member) string
}

//go:embed static
var static embed.FS

//go:embed *.html
var templates embed.FS

var pages = template.Must(template.New("").Funcs(template.FuncMap{
	"key":     keyText,
	"preview": preview,
	"size":    func(b []byte) string { return input.FormatBytes(int64(len(b))) },
	"count":   count[int64],
	"states":  func() []queue.State { return inventory.States },
	"title":   func(s queue.State) string { return sentence(string(s)) },
}).ParseFS(templates, "*.html"))

// New returns the status page of db. Mount it at a path that ends with a slash, behind
// http.StripPrefix. The page still works after db is closed.
//
// For the charts, New starts a goroutine that reads db's counters every 2 seconds until db stops.
func New(db *replkv.DB, o Options) http.Handler {
	p := &page{db: db, Options: o}
	go p.history.run(db, o.Events)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", p.serveStatus)
	mux.HandleFunc("GET /points", p.servePoints)
	mux.Handle("GET /static/", http.FileServerFS(static))
	mux.Handle("GET /static", http.FileServerFS(static)) // unlike mux, it redirects to a relative URL
	for path, h := range newBrowser(db, o.Hide).routes() {
		if !o.Keys {
			h = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, keysOff, http.StatusNotFound) })
		}
		mux.Handle("GET "+path, h)
	}
	return secure(web.MountAnywhere(mux))
}

// keysOff says how to get the tabs that show data.
const keysOff = "To see keys, queues and indexes here, start the member with --status-keys, or set statuspage.Options.Keys in your application."

// secure adds headers that protect against other sites and against malicious keys and values.
func secure(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "+
			"form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer") // URLs contain keys
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}

type page struct {
	Options
	db      *replkv.DB
	history history
}

// view contains the data for the page's template.
type view struct {
	replkv.Status
	Health  banner
	Members []member
	Events  []event
	Limits  []limit
	Header  header
	KeysOff string // how to get the other tabs, if there are none
}

// header contains the data for the top of every page.
type header struct {
	Member string
	Tab    string // the current tab: "overview", "keys" or "layers". It is empty if there are no tabs
	Note   string // why the member may be behind, or ""
}

func (p *page) serveStatus(w http.ResponseWriter, _ *http.Request) {
	now := time.Now()
	v := view{Status: p.db.Status()}
	v.Header.Member = v.ID
	v.Header.Note = quorumNote(&v.Status)
	if p.Keys {
		v.Header.Tab = "overview"
	} else {
		v.KeysOff = keysOff
	}
	v.Members = members(&v.Status, now)
	for i := range v.Members {
		if m := &v.Members[i]; p.MemberURL != nil && !m.Self {
			m.URL = p.MemberURL(m.Member)
		}
	}
	v.Health = headline(&v.Status)
	counts := p.db.Metrics()
	v.Limits = limits(&v.Status, counts, now)
	if p.Events != nil {
		v.Events = p.Events.newest(shownEvents)
	} else if e := v.LastElection; !e.At.IsZero() {
		v.Events = []event{election(e, counts.LeaderChanges > 0)}
	}
	render(w, "status", v)
}

// servePoints returns the chart data after the time given in the parameter "after".
func (p *page) servePoints(w http.ResponseWriter, r *http.Request) {
	after, err := strconv.ParseFloat(cmp.Or(r.FormValue("after"), "0"), 64)
	if err != nil {
		http.Error(w, "the parameter after is not a number", http.StatusBadRequest)
		return
	}
	body, err := json.Marshal(p.history.since(after))
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Write(body)
}

func render(w http.ResponseWriter, name string, data any) { renderAs(w, http.StatusOK, name, data) }

func renderAs(w http.ResponseWriter, status int, name string, data any) {
	var body bytes.Buffer
	if err := pages.ExecuteTemplate(&body, name, data); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	w.Write(body.Bytes())
}
