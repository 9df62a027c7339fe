package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/replkv/replkv/internal/rpc/secret"
	"github.com/replkv/replkv/internal/testkit/process"
)

// loseFirstAnswer makes a Python program miss the answer to its first write, while another sale is counted.
const loseFirstAnswer = `import subprocess, urllib.request
send, lost = urllib.request.urlopen, []
def lossy(request, **options):
    answer = send(request, **options)
    if request.method == "PUT" and not lost:
        lost.append(subprocess.run(["python3", "sell.py"], check=True))
        raise ConnectionResetError()
    return answer
urllib.request.urlopen = lossy
`

// TestHTTPPage runs the examples of docs/http.md, on other addresses.
func TestHTTPPage(t *testing.T) {
	p := openPage(t, "http.md")
	addrs := map[string]string{}
	for _, addr := range []string{"127.0.0.1:8080", "10.0.0.1:8443", "10.0.0.2:8443", "10.0.0.3:8443"} {
		free, err := process.ReserveAddr()
		p.must(err)
		addrs[addr] = free
		p.text = strings.ReplaceAll(p.text, addr, free)
	}
	p.env = []string{"no_proxy=*"}

	s := &script{t: t, dir: t.TempDir()}
	single := s.start(strings.TrimPrefix(p.code("Try it", "sh"), "replkv ") + " --addr 127.0.0.1:0")
	single.says("^keys at (http://.*)")
	single.says("(is ready)")
	out, err := p.shell("curl() { command curl -s \"$@\"; }", p.code("Put, get and list", "sh"), p.code("Compare and swap", "sh")).CombinedOutput()
	want := regexp.QuoteMeta(p.code("Put, get and list", "text")) + `\n{"revision":3}\n{"error".*"CONFLICT"}\n$`
	if err != nil || !regexp.MustCompile(want).Match(out) {
		t.Errorf("curl has printed %s: %v", out, err)
	}

	cluster, err := process.NewCluster(t.TempDir(), "a", "b", "c")
	p.must(err)
	cluster.EndWith(t)
	shared := "REPLKV_SECRET=" + secret.Generate()
	p.env = append(p.env, shared, "REPLKV_ENDPOINTS="+strings.Join(cluster.Addrs(), ","))
	for i, m := range cluster.Members {
		cmd := command(context.Background(), "serve", "--id", m.ID, "--dir", m.Dir, "--peers", cluster.Table(nil), "--voters", "3", "--http", addrs[fmt.Sprintf("10.0.0.%d:8443", i+1)])
		cmd.Env = append(cmd.Env, shared)
		p.must(m.Start(cmd))
	}
	lines := p.block("Serve other machines")
	suggested := regexp.MustCompile(`curl .*`).FindString(p.run(lines[0]))
	if out := p.run(lines[1:]...); !strings.HasSuffix(out, "}\n10") {
		t.Errorf("curl has printed %s", out)
	}
	if out := p.run(strings.Replace(suggested, "HOST:PORT", addrs["10.0.0.3:8443"], 1)); !strings.Contains(out, `"key":"shop/apples"`) {
		t.Errorf("%s has printed %s", suggested, out)
	}

	p.must(os.WriteFile(filepath.Join(p.dir, "sell.py"), []byte(p.code("Python", "python")), 0o600))
	p.must(os.WriteFile(filepath.Join(p.dir, "follow.js"), []byte(p.code("Node.js", "js")), 0o600))
	follower := &process.Member{ID: "Node.js"}
	(&process.Cluster{Members: []*process.Member{follower}}).EndWith(t)
	p.must(follower.Start(p.shell("exec node follow.js")))
	p.must(follower.Await("shop/apples=10", languagesTimeout))
	p.must(follower.Await("shop/apples="+strings.Fields(p.run("python3 sell.py"))[0], languagesTimeout))
	if out := p.run("replkv get shop/apples"); strings.TrimSpace(out) == "10" {
		t.Errorf("Python has sold nothing")
	}
	p.must(os.WriteFile(filepath.Join(p.dir, "lossy.py"), []byte(loseFirstAnswer+p.code("Python", "python")), 0o600))
	p.run("replkv set shop/apples 10", "python3 lossy.py")
	if out := p.run("replkv get shop/apples"); strings.Fields(out)[0] != "8" {
		t.Errorf("after two sales and a lost answer, the value is %s", out)
	}
	cluster.Members[0].Kill()
	p.run(`for key in large1 large2; do head -c 600000 /dev/zero | tr '\0' v | replkv set shop/$key -; done`, "replkv set shop/on-page-2 yes")
	p.must(follower.Await("shop/on-page-2=yes", languagesTimeout))
}

// browserPage tries every way to the keys at %[1]s, and then reports what it has learned. It frames a
// value through its own origin too, as an application with ClientHandler could.
const browserPage = `<!doctype html><body><form method=post action="%[1]s/form" target=frame></form><iframe name=frame></iframe><script>
const keys = "%[1]s", learned = [];
const add = (tag, more) => document.body.append(Object.assign(document.createElement(tag), more));
const load = (tag, src) => new Promise((done) => add(tag, {onload: done, onerror: done, src}));
const read = (url, init) => fetch(url, init).then((answer) => answer.text()).then((text) => learned.push(text), () => {});
addEventListener("message", (event) => learned.push(event.data));
(async () => {
  await read("/v1/keys/text");
  for (const mode of ["cors", "no-cors"]) {
    await read(keys + "/text", {mode});
    await read(keys + "?prefix=", {mode});
    for (const method of ["PUT", "POST", "DELETE"]) await read(keys + "/text", {mode, method, body: "overwritten"});
  }
  navigator.sendBeacon(keys + "/beacon", "v");
  document.forms[0].submit();
  await load("script", keys + "/script");
  await load("script", "/v1/keys/script");
  await load("iframe", keys + "/page");
  add("iframe", {src: "/v1/keys/page"}); // a download never loads
  await load("iframe", "/control");
  setTimeout(() => fetch("/report?" + learned.join("")), 2000);
})();
</script>`

// TestBrowser lets Chromium open a page of the same site, and one of another site.
func TestBrowser(t *testing.T) {
	p := openPage(t, "http.md")
	m := (&script{t: t, dir: t.TempDir()}).start("serve --addr 127.0.0.1:0 --http 127.0.0.1:0")
	keys, err := url.Parse(m.says("^keys at (.*)"))
	p.must(err)
	const announces = `<html><script>parent.postMessage("%s", "*")</script>`
	web := webCaller{t, http.DefaultClient, keys.String()}
	web.want(200, "PUT /text", "own-origin")
	web.want(200, "PUT /page", fmt.Sprintf(announces, "-stored-page"))
	web.want(200, "PUT /script", `learned.push("-stored-script")`)
	before := web.want(200, "GET ?prefix=", "")

	reports := make(chan string, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, browserPage, keys) })
	mux.HandleFunc("/control", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, announces, "-control") })
	mux.HandleFunc("/report", func(_ http.ResponseWriter, r *http.Request) { reports <- r.URL.RawQuery })
	mux.Handle("/v1/keys/", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: keys.Scheme, Host: keys.Host})
		r.Out.Header.Del("Sec-Fetch-Site")
	}})
	site := httptest.NewServer(mux)
	defer site.Close()

	for _, page := range []string{site.URL, strings.Replace(site.URL, "127.0.0.1", "localhost", 1)} {
		home := t.TempDir()
		cmd := exec.Command("chromium", "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
			"--disable-component-update", "--disable-sync", "--no-proxy-server", "--user-data-dir="+home, page)
		if os.Geteuid() == 0 {
			cmd.Args = append(cmd.Args, "--no-sandbox")
		}
		cmd.Env = append(os.Environ(), "HOME="+home) // for downloads
		browser, err := process.Start(cmd)
		p.must(err)
		select {
		case got := <-reports:
			if got != "own-origin-control" {
				t.Errorf("%s has learned %q", page, got)
			}
		case <-time.After(time.Minute):
			t.Errorf("%s has reported nothing:\n%s", page, &browser.Log)
		}
		browser.Stop()
	}
	if after := web.want(200, "GET ?prefix=", ""); after != before {
		t.Errorf("the keys have changed to %s", after)
	}
}
