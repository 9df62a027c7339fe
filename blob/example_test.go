package blob_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"time"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/blob"
	"github.com/replkv/replkv/kv"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func openStore() (db *replkv.DB, remove func()) {
	dir, err := os.MkdirTemp("", "replkv-example-")
	check(err)
	db, err = replkv.Open(replkv.Config{Dir: dir})
	check(err)
	return db, func() {
		check(db.Close())
		check(os.RemoveAll(dir))
	}
}

func Example() {
	db, remove := openStore()
	defer remove()
	mux := http.NewServeMux()

	files := blob.Bucket{Store: db, Prefix: "files/"}

	mux.HandleFunc("PUT /files/{name...}", func(w http.ResponseWriter, req *http.Request) {
		body := http.MaxBytesReader(w, req.Body, 100<<20) // otherwise one upload can take 8 GiB
		if _, err := files.Put(req.Context(), req.PathValue("name"), body); err != nil {
			http.Error(w, err.Error(), kv.HTTPStatus(err))
		}
	})
	mux.HandleFunc("GET /files/{name...}", func(w http.ResponseWriter, req *http.Request) {
		r, err := files.Open(req.Context(), req.PathValue("name"))
		if err != nil {
			http.Error(w, err.Error(), kv.HTTPStatus(err))
			return
		}
		w.Header().Set("ETag", fmt.Sprintf(`"%d"`, r.Info.Revision))
		http.ServeContent(w, req, r.Info.Name, r.Info.Modified, r) // answers range requests, too
	})

	upload := strings.NewReader(strings.Repeat("-", 3<<20) + "the end")
	mux.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("PUT", "/files/book.txt", upload))
	for _, path := range []string{"/files/book.txt", "/files/missing"} {
		response, request := httptest.NewRecorder(), httptest.NewRequest("GET", path, nil)
		request.Header.Set("Range", "bytes=-7")
		mux.ServeHTTP(response, request)
		fmt.Println(response.Code, strings.TrimSpace(response.Body.String()))
	}
	// Output:
	// 206 the end
	// 404 replkv: blob: key not found
}

func ExampleReader_Follow() {
	db, remove := openStore()
	defer remove()
	ctx := context.Background()

	logs := blob.Bucket{Store: db, Prefix: "logs/"}
	_, err := logs.Create(ctx, "build-7", kv.TTL(24*time.Hour))
	check(err)
	go func() { // the writer may be another process
		for _, line := range []string{"compiling\n", "testing\n", "done\n"} {
			_, err := logs.Append(ctx, "build-7", []byte(line))
			check(err)
		}
		_, err := logs.Finish(ctx, "build-7")
		check(err)
	}()

	r, err := logs.Open(ctx, "build-7")
	check(err)
	for piece, err := range r.Follow() { // ends after Finish
		check(err)
		fmt.Printf("%s", piece)
	}
	// Output:
	// compiling
	// testing
	// done
}

func reencrypt(ctx context.Context, b blob.Bucket) error {
	for info, err := range b.List(ctx, kv.All()) {
		if err != nil {
			return err
		}
		r, err := b.Open(ctx, info.Name)
		if err != nil {
			return err
		}
		if r.Info.Growing {
			return fmt.Errorf("%s is still growing", info.Name) // a Put would finish it
		}
		_, err = b.Put(ctx, info.Name, r, kv.IfRevision(r.Info.Revision), kv.WithLease(r.Info.Lease))
		if err != nil {
			return err
		}
	}
	return nil
}
