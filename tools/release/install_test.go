package main

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/tools/internal/repo"
)

// TestInstall publishes the checkout to a local proxy, and uses it from other directories as a new
// user would.
func TestInstall(t *testing.T) {
	version, env := publishCheckout(t)
	// application builds and runs a program that imports one of the modules, and returns its
	// directory.
	application := func(t *testing.T, module, imports, body string) string {
		dir := t.TempDir()
		write(t, filepath.Join(dir, "main.go"), fmt.Sprintf(program, imports, body))
		mustRun(t, dir, env, "go mod init example.com/app")
		mustRun(t, dir, env, "go get "+path.Join(repo.Library, module)+"@"+version)
		mustRun(t, dir, env, "go mod tidy")
		if out := mustRun(t, dir, env, "go run ."); out != "hello "+version+"\n" {
			t.Errorf("the program printed %q, want hello and %s", out, version)
		}
		return dir
	}
	t.Run("library", func(t *testing.T) {
		dir := application(t, ".", "", "")
		// These only resolve the imports, because compiling from vendor cannot use the build cache.
		inWorkspace := append(slices.Clone(env), "GOWORK=")
		mustRun(t, dir, inWorkspace, "go work init .")
		mustRun(t, dir, inWorkspace, "go list -deps .")
		mustRun(t, dir, env, "go mod vendor")
		mustRun(t, dir, env, "go list -mod=vendor -deps .")
	})
	t.Run("otel", func(t *testing.T) {
		application(t, "otel", `"github.com/replkv/replkv/otel"`, `_, err = replkvotel.New(db, replkvotel.Options{}).Get(ctx, "greeting")`)
	})
	t.Run("etcd", func(t *testing.T) {
		application(t, "etcd", `"github.com/replkv/replkv/etcd"; "google.golang.org/grpc"`, `err = etcd.Register(db, grpc.NewServer(), etcd.Options{})`)
	})
	for _, adapter := range []struct{ name, imports, body string }{
		{"certmagic", "", `err = replkvcertmagic.New(db).Store(ctx, "file", nil)`},
		{"caddy", "", `_ = replkvcaddy.Module{}.CaddyModule()`},
		{"scs", `"time"`, `err = replkvscs.New(db).Commit("token", nil, time.Now())`},
		{"gocron", "", `err = replkvgocron.NewElector(db).IsLeader(ctx)`},
	} {
		t.Run(adapter.name, func(t *testing.T) {
			module := "contrib/" + adapter.name
			application(t, module, fmt.Sprintf("%q\n%s", path.Join(repo.Library, module), adapter.imports), adapter.body)
		})
	}
	defer t.Run("tutorial", func(t *testing.T) { followTutorial(t, env) }) // last, because it needs the modules that the others download
	for _, c := range repo.Commands {
		t.Run(c.Name, func(t *testing.T) {
			dir := t.TempDir()
			mustRun(t, dir, append(env, "GOBIN="+dir), "go install "+path.Join(repo.Library, c.Dir)+"@"+version)
			if out := mustRun(t, dir, nil, "./"+c.Name+" --version"); !strings.Contains(out, version) {
				t.Errorf("--version printed %q, want %s", out, version)
			}
			cache := strings.TrimSpace(mustRun(t, dir, env, "go env GOMODCACHE"))
			text, err := notices(cache, []string{filepath.Join(dir, c.Name)})
			for _, want := range []string{"==== github.com/hashicorp/raft v", "Mozilla Public License, version 2.0", "---- NOTICE", "The Go Authors"} {
				if !strings.Contains(text, want) {
					t.Errorf("the notices lack %q: %v", want, err)
				}
			}
		})
	}
}

const program = `package main

import (
	"context"
	"fmt"

	"github.com/replkv/replkv"
	%s
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	ctx := context.Background()
	db, err := replkv.Open(replkv.Config{Dir: "data", ID: "a"})
	check(err)
	defer db.Close()
	_, err = db.Set(ctx, "greeting", []byte("hello"))
	check(err)
	%s
	check(err)
	item, err := db.Get(ctx, "greeting")
	check(err)
	fmt.Println(string(item.Value), db.Status().Version)
}
`

// publishCheckout serves the checkout, including changes that are not committed.
//
// The go command uses the usual module cache, because the dependencies are only found in the build
// cache under their usual paths. So the version is unique and never mistaken for a real release,
// and it is removed afterwards.
func publishCheckout(t *testing.T) (version string, env []string) {
	root, err := repo.Root()
	if err != nil {
		t.Fatal(err)
	}
	mod, err := readModule(filepath.Join(root, repo.Modules[1]))
	if err != nil {
		t.Fatal(err)
	}
	if err := checkModules(root, required(mod)); err != nil {
		t.Fatal(err)
	}
	version = fmt.Sprintf("%s-test%d", required(mod), time.Now().UnixNano())

	source := t.TempDir()
	for name := range strings.SplitSeq(strings.TrimSuffix(mustRun(t, root, nil, "git ls-files -zco --exclude-standard"), "\x00"), "\x00") {
		content, err := os.ReadFile(filepath.Join(root, name))
		if err == nil {
			write(t, filepath.Join(source, name), string(content))
		} else if !os.IsNotExist(err) {
			t.Fatal(err)
		}
	}
	for _, dir := range repo.Modules[1:] {
		mod, err := readModule(filepath.Join(source, dir))
		if err != nil {
			t.Fatal(err)
		}
		for _, own := range ownModules(mod) {
			mustRun(t, filepath.Join(source, dir), nil, "go mod edit -require "+own.Path+"@"+version)
		}
	}
	if env, err = serve(source, version, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	cache, err := goEnv("GOMODCACHE")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		for _, dir := range repo.Modules {
			module := path.Join(repo.Library, dir)
			files, _ := filepath.Glob(filepath.Join(cache, "cache/download", module, "@v", version+".*"))
			for _, name := range append(files, filepath.Join(cache, module+"@"+version)) {
				if err := os.RemoveAll(name); err != nil {
					t.Error(err)
				}
			}
		}
	})
	return version, append(env, "GOFLAGS="+os.Getenv("GOFLAGS")+" "+goFlags+" -ldflags=-w "+repo.Unoptimized)
}
