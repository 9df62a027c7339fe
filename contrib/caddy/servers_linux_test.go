package replkvcaddy

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/replkv/replkv/internal/testkit/process"
)

// TestThreeServers builds Caddy once, and runs each scenario in a network of its own.
func TestThreeServers(t *testing.T) {
	const inside = "REPLKV_CADDY_INSIDE"
	if os.Getenv("REPLKV_CADDY") == "" {
		t.Skip("set REPLKV_CADDY=1 to build and run Caddy")
	}
	bin := t.TempDir()
	var built sync.Once
	for _, scenario := range []struct {
		name string
		run  func(*testing.T, *world)
	}{{"failures", failures}, {"slow", slowDisk}, {"endpoints", storeDown}, {"archive", allDirectoriesLost}, {"move", moveIn}, {"two", twoAndThenThree},
		{"encryption", encryptionRollout}} {
		t.Run(scenario.name, func(t *testing.T) {
			if os.Getenv(inside) != "" {
				scenario.run(t, newWorld(t))
				return
			}
			process.RunInOwnNetwork(t, func() []string {
				built.Do(func() { build(t, bin) })
				return []string{inside + "=1", "PATH=" + bin + ":" + os.Getenv("PATH"), "REPLKV_SECRET=" + testSecret, "NO_PROXY=*"}
			})
		})
	}
}

// renewed waits until a server has another certificate than old for a site.
func (w *world) renewed(s *server, name, old string) (serial string) {
	w.t.Helper()
	await(w.t, "a new certificate for "+name+" at "+s.host, func() bool {
		serial, _ = s.get(w.roots, name)
		return serial != "" && serial != old
	})
	return serial
}

func failures(t *testing.T, w *world) {
	a, b, c := w.servers[0], w.servers[1], w.servers[2]
	w.startCluster("")

	t.Log("first handshakes, on all servers at once")
	w.visitAll(w.servers...)
	w.wantOrders(sites)
	if !strings.Contains(a.Log.String()+c.Log.String(), "certificate obtained successfully") {
		t.Fatal("no order was begun by a server that did not get the challenge")
	}
	requests, stopTraffic := w.traffic(sites)
	defer stopTraffic()

	t.Log("commands beside a running server, and a reload")
	mustRun(t, a.command("validate"))
	mustRun(t, a.command("storage", "export", "-c", "Caddyfile", "-o", "all.tar"))
	mustRun(t, a.command("storage", "import", "-c", "Caddyfile", "-i", "all.tar"))
	if n := strings.Count(mustRun(t, exec.Command("tar", "tf", a.home+"/all.tar")), ".test.crt\n"); n != sites {
		t.Errorf("the export has %d certificates", n)
	}
	for _, s := range w.servers {
		// The site is renewed about 10 s after each order: a certificate lasts 12 hours, and begins
		// a minute in the past.
		w.configure(s, w.block(threeServers, s, ""), strings.Replace(managedSite, "RATIO", "0.9984", 1))
		s.reload()
		if n := strings.Count(s.Log.String(), `"store opened"`); n != 1 {
			t.Errorf("%s has opened its store %d times", s.host, n)
		}
		if text := s.metrics(); !strings.Contains(text, fmt.Sprintf("replkv_has_leader{member=%q}", s.id)) {
			t.Errorf("after a reload, %s has these metrics:\n%s", s.host, text)
		}
	}

	t.Log("a killed server, and a renewal without it")
	first := w.renewed(a, "renewed.test", "")
	c.kill()
	w.renewed(a, "renewed.test", first)
	w.renewed(b, "renewed.test", first)

	t.Log("a lost disk")
	check(t, os.RemoveAll(filepath.Join(c.home, "caddy")))
	c.start()
	w.visitAll(w.servers...)
	w.healthy()

	t.Log("a start of one server alone")
	stopTraffic()
	for _, s := range w.servers {
		if s.stop(); !strings.Contains(s.Log.String(), `"store closed"`) {
			t.Errorf("%s has not shut its member down", s.host)
		}
	}
	began := time.Now()
	c.start()
	w.visitAll(c)
	w.renewed(c, "renewed.test", "")
	t.Logf("%d requests meanwhile; alone, a server started and served all sites in %v", requests.Load(), time.Since(began))
	c.stop()
}

// slowDisk lets each sync of a follower take 400 ms, and visits new sites there first.
func slowDisk(t *testing.T, w *world) {
	c := w.servers[2]
	w.startCluster("")
	mustRun(t, exec.Command("replkv", "member", "lead", "a", "-e", "127.0.0.1:7000"))
	check(t, w.visit(c, site(0)))
	strace := background(t, exec.Command("strace", "-f", "-o", os.DevNull, "-e", "trace=fsync,fdatasync",
		"-e", "inject=fsync,fdatasync:delay_enter=400000", "-p", strconv.Itoa(c.Pid())))
	await(t, "strace to attach", func() bool { return strings.Contains(strace.Log.String(), "attached") })
	_, stopTraffic := w.traffic(1)
	defer stopTraffic()
	for i := range sites / 4 {
		check(t, w.visit(c, site(i)))
	}
	c.awaitLog("the store does not answer in time")
	w.visitAll(w.servers...)
	w.wantOrders(sites)
}

// storeDown lets all certificates become due while the servers' store hangs, and then is dead.
func storeDown(t *testing.T, w *world) {
	const endpoint = "127.0.0.7:7000"
	startStore := func() *process.Process {
		return background(t, w.ca.program("replkv", "serve", "--id", "store", "--addr", endpoint, "--dir", "store"))
	}
	configure := func(s *server) {
		w.configure(s, w.local.Replace("storage replkv {\nendpoints "+endpoint+"\nsecret {file./etc/caddy/replkv.secret}\n}"), managedSite)
	}
	store := startStore()
	w.startAuthority("30m")
	for _, s := range w.servers {
		configure(s)
		s.start()
	}
	w.visitAll(w.servers...)
	old := map[string]string{}
	for _, s := range w.servers {
		old["renewed.test"] = w.renewed(s, "renewed.test", "")
	}
	w.serials.Range(func(name, serial any) bool { old[name.(string)] = serial.(string); return true })
	w.wantOrders(len(old))
	w.startAuthority("12h")
	requests, stopTraffic := w.traffic(sites)
	defer stopTraffic()
	served := func() {
		enough := requests.Load() + 10*sites
		await(t, "requests for all sites", func() bool { return requests.Load() > enough })
		for _, s := range w.servers {
			if serial, err := s.get(w.roots, "renewed.test"); serial != old["renewed.test"] {
				t.Fatalf("%s has the serial %s: %v", s.host, serial, err)
			}
		}
	}

	check(t, store.Signal(syscall.SIGSTOP))
	w.ratio = "0.98" // a certificate begins a minute in the past, so one for 30 minutes is due at once, and one for 12 hours after 13 minutes
	for _, s := range w.servers {
		configure(s)
		s.reload()
	}
	for _, s := range w.servers {
		s.awaitLog("queuing for renewal")
		s.awaitLog("a storage call is waiting for the store's quorum")
	}
	served()
	store.Kill()
	for _, s := range w.servers {
		s.reload()
	}
	served()

	startStore()
	for name, serial := range old {
		for _, s := range w.servers {
			w.renewed(s, name, serial)
		}
	}
	w.wantOrders(len(old))
}

// allDirectoriesLost replaces all servers by empty ones, with the README's settings for an
// encrypted archive.
func allDirectoriesLost(t *testing.T, w *world) {
	//lint:ignore SA1019 users have such keys
	key, err := age.GenerateX25519Identity()
	check(t, err)
	w.ca.write("archive.key", key.String())
	settings := strings.NewReplacer("s3://bucket/caddy", t.TempDir(), "age1...", key.Recipient().String(), "/run/secrets", w.ca.home).
		Replace(fromREADME(t, "(?s)## Containers without volumes\n.*?```caddyfile\n(.*?)```"))
	w.startCluster(settings)
	w.visitAll(w.servers...)
	for _, s := range w.servers {
		w.configure(s, w.block(threeServers, s, settings), managedSite)
		s.reload()
	}
	managed := w.renewed(w.servers[0], "renewed.test", "")
	w.wantOrders(sites + 1)
	for _, s := range w.servers {
		s.stop()
		check(t, os.RemoveAll(filepath.Join(s.home, "caddy")))
	}
	for _, s := range w.servers {
		s.start()
	}
	// These visits arrive before the restore. Under load, it can outlast a browser's timeout.
	var early sync.WaitGroup
	for i := range sites {
		early.Go(func() { w.servers[i%3].get(w.roots, site(i)) })
	}
	early.Wait()
	w.healthy() // which also rules out a second branch in the archive
	w.visitAll(w.servers...)
	for _, s := range w.servers {
		if w.renewed(s, "renewed.test", "") != managed {
			t.Errorf("%s has a new certificate", s.host)
		}
	}
	w.wantOrders(sites + 1)
}

// moveIn follows the README from Caddy's files to replkv. Two servers load half of the on-demand
// sites only after the move.
func moveIn(t *testing.T, w *world) {
	const heading = "## Moving in"
	a, b := w.servers[0], w.servers[1]
	for _, s := range []*server{b, a, w.servers[2]} {
		w.configure(s, "", managedSite)
		if s != b {
			check(t, os.CopyFS(s.home+"/caddy/certificates", os.DirFS(b.home+"/caddy/certificates")))
		}
		s.start()
		w.renewed(s, "renewed.test", "")
		w.visitAll(b)
	}
	w.wantOrders(sites + 1)
	_, stopTraffic := w.traffic(sites / 2)
	defer stopTraffic()

	for _, s := range w.servers {
		mustRun(t, s.program("cp", "Caddyfile", "Caddyfile.old"))
		w.configure(s, w.block(threeServers, s, ""), managedSite)
		s.write("Caddyfile.member", "{\nadmin off\npersist_config off\n"+w.block(threeServers, s, "")+"\n}\n")
		t.Cleanup(func() {
			if text, err := os.ReadFile(s.home + "/member.pid"); err == nil { // Caddy removes the file when it exits
				if pid, _ := strconv.Atoi(strings.TrimSpace(string(text))); pid > 0 {
					syscall.Kill(pid, syscall.SIGKILL)
				}
			}
		})
		w.step(heading, 2, s)
	}
	w.step(heading, 3, a)
	for _, s := range w.servers {
		s.reloads.Add(1)
		w.step(heading, 4, s)
	}
	for _, s := range w.servers {
		w.step(heading, 5, s)
	}
	w.visitAll(w.servers...)
	for _, s := range w.servers {
		s.awaitLog(`"store opened"`)
	}
	w.healthy()
	if keys := mustRun(t, exec.Command("replkv", "ls", "caddy/files/", "-e", "127.0.0.1:7000")); strings.Count(keys, ".test.crt") != sites+1 || strings.Contains(keys, "files/replkv/") {
		t.Errorf("the store has these keys:\n%s", keys)
	}
	w.wantOrders(sites + 1)
}

// twoAndThenThree follows the README for two servers, a lost disk, and a third server.
func twoAndThenThree(t *testing.T, w *world) {
	const heading = "### A lost disk"
	a, b, c := w.servers[0], w.servers[1], w.servers[2]
	for _, s := range []*server{a, b} {
		w.configure(s, w.block(twoServers, s, ""), "")
		s.start()
	}
	w.healthy()
	w.visitAll(b, a)
	_, stopTraffic := w.traffic(sites)
	defer stopTraffic()

	b.kill()
	check(t, os.RemoveAll(filepath.Join(b.home, "caddy")))
	w.step(heading, 1, b)
	w.step(heading, 2, b)
	b.start()
	w.visitAll(b)
	a.stop()
	w.step(heading, 3, a)
	a.start()
	w.healthy()
	w.visitAll(a, b)

	for _, s := range []*server{c, a, b} {
		if w.configure(s, w.block(threeServers, s, ""), ""); s != c {
			s.stop()
		}
		s.start()
		w.visitAll(s)
	}
	w.healthy()
	if text := a.metrics(); !strings.Contains(text, `replkv_members{member="a",suffrage="voter"} 3`) {
		t.Errorf("the third server has no vote:\n%s", text)
	}
	w.wantOrders(sites)
}

// encryptionRollout turns encryption on, and then replaces the key, with the README's steps.
func encryptionRollout(t *testing.T, w *world) {
	w.startCluster("")
	w.visitAll(w.servers...)
	_, stopTraffic := w.traffic(sites)
	defer stopTraffic()
	rollOut := func(keys ...string) {
		for _, s := range w.servers {
			s.stop()
			s.write("replkv.key", strings.Join(keys, ",")+"\n")
			w.configure(s, w.block(threeServers, s, "encryption_key {file."+filepath.Join(s.home, "replkv.key")+"}"), "")
			s.start()
			w.healthy()
		}
	}
	old := "plain"
	for _, key := range []string{strings.Repeat("1", 64), strings.Repeat("2", 64)} {
		rollOut(old, key)
		rollOut(key, old)
		w.step("## Encryption", 3, w.servers[0])
		rollOut(key)
		w.visitAll(w.servers...)
		old = key
	}
	w.wantOrders(sites)
}
