package web

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/replkvtest"
)

// application has ClientHandler on its own server. Its Authorize reads the list of users from the store.
type application struct {
	*caller
	db  *replkv.DB
	srv *http.Server
}

func withApplication(t *testing.T, test func(*application)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(awaitLingering)
		db := replkvtest.Open(t)
		keys := db.ClientHandler(replkv.Authorize(func(ctx context.Context, a replkv.Access) error {
			if md, _ := metadata.FromIncomingContext(ctx); md != nil {
				t.Errorf("Authorize gets the metadata %v", md)
			}
			if a.Within(replkv.Prefix("open/")) {
				return nil
			}
			_, err := db.Get(ctx, "users/nobody")
			return err
		}))
		mux := http.NewServeMux()
		mux.Handle("/", keys)
		mux.Handle("/store/", http.MaxBytesHandler(http.StripPrefix("/store/", keys), 100))
		mux.HandleFunc("/form/", func(w http.ResponseWriter, r *http.Request) {
			r.WithContext(r.Context()).FormValue("token")
			http.StripPrefix("/form", keys).ServeHTTP(w, r)
		})
		a := &application{newCaller(t, newPort(t), nil), db, &http.Server{Handler: mux, ReadTimeout: 5 * time.Second, WriteTimeout: 5 * time.Second}}
		go a.srv.Serve(a.port)
		defer a.srv.Close()
		test(a)
	})
}

func TestHandler(t *testing.T) {
	withApplication(t, func(a *application) {
		a.want(200, "", "PUT /store/v1/keys/open%2F%2Fk", "v", "Sec-Fetch-Site", "same-origin", "User", "root")
		a.want(200, `"key":"open//k","value":"v"`, "GET /v1/keys?prefix=open/", "")
		a.want(403, "another origin", "GET /v1/keys?prefix=open/", "", "Sec-Fetch-Site", "cross-site")
		a.want(413, "100 bytes", "PUT /store/v1/keys/open/k", strings.Repeat("v", 101))
		if got := a.want(403, "PERMISSION_DENIED", "GET /v1/keys/closed", ""); got.header.Get("Replkv-Revision") != "" {
			t.Errorf("a refused caller is told that the key is missing: %v", got.header)
		}
		if m := a.db.Metrics(); m.Writes != 1 || m.Reads != 2 { // one by Authorize
			t.Errorf("the metrics have %d writes and %d reads", m.Writes, m.Reads)
		}
	})
}

func TestWaitOnTheApplicationsServer(t *testing.T) {
	withApplication(t, func(a *application) {
		poll := fmt.Sprint("GET /v1/keys?prefix=open/&wait=", a.list("?prefix=open/").Revision)
		a.want(200, `"items":[]`, poll, "") // after the server's timeouts
		waiting := a.later(poll)
		began := time.Now()
		if err := a.srv.Shutdown(a.t.Context()); err != nil || time.Since(began) > time.Second || (<-waiting).status != 503 {
			t.Errorf("Shutdown has returned %v after %v", err, time.Since(began))
		}
	})
}

func TestBodyThatDoesNotArriveIsNoEmptyValue(t *testing.T) {
	withApplication(t, func(a *application) {
		const put, form = "PUT /form/v1/keys/open/k", "application/x-www-form-urlencoded"
		a.want(200, "", put, "control")
		a.want(400, "FormValue", put, "11", "Content-Type", form)
		if got := a.send(put, chunked("11"), "Content-Type", form); got.status != 400 {
			t.Errorf("chunks: %+v", got)
		}
		if got := a.stall(put + " HTTP/1.0\r\n\r\n11").status(); got != 400 {
			t.Errorf("HTTP/1.0 without a length: %d", got)
		}
		a.want(200, "control", "GET /v1/keys/open/k", "")

		empty, _ := http.NewRequest(http.MethodPut, "/v1/keys/open/k", nil)
		answer := httptest.NewRecorder()
		a.srv.Handler.ServeHTTP(answer, empty)
		if answer.Code != 200 {
			t.Errorf("a request without a body: %d %s", answer.Code, answer.Body)
		}
	})
}
