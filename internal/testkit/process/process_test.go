package process

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"testing"
	"time"
)

const echoEnv = "REPLKV_TEST_ECHO"

func TestMain(m *testing.M) {
	if os.Getenv(echoEnv) != "" {
		interrupted := make(chan os.Signal, 1)
		signal.Notify(interrupted, os.Interrupt) // a job in the background of a shell would ignore it
		go func() { <-interrupted; os.Exit(0) }()
		fmt.Fprint(os.Stderr, "echoing")
		io.Copy(os.Stdout, os.Stdin)
		return
	}
	m.Run()
}

func echo() *exec.Cmd {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), echoEnv+"=1")
	return cmd
}

func startEcho(t *testing.T) *Process {
	p, err := Start(echo())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

func TestOutputOutlivesProcess(t *testing.T) {
	p := startEcho(t)
	fmt.Fprintln(p.In, "hello")
	p.In.Close()
	if err := p.Wait(); err != nil {
		t.Fatal(err)
	}
	if line, err := p.Line(time.Minute); line != "hello" || err != nil || !strings.Contains(p.Log.String(), "echoing") {
		t.Errorf("line %q, error %v, log %q", line, err, &p.Log)
	}
}

func TestSilentProcessIsKilled(t *testing.T) {
	p := startEcho(t)
	if _, err := p.Line(10 * time.Millisecond); err == nil || p.Wait() == nil {
		t.Errorf("Line returned %v, and Wait %v", err, p.Wait())
	}
}

func TestStopEndsProcess(t *testing.T) {
	p := startEcho(t)
	fmt.Fprintln(p.In, "running")
	if _, err := p.Line(time.Minute); err != nil {
		t.Fatal(err)
	}
	late := time.AfterFunc(time.Minute, p.Kill)
	if err := p.Stop(); !late.Stop() || err != nil {
		t.Errorf("Stop has not ended the process: %v", err)
	}
}

func TestReserveAddr(t *testing.T) {
	addr, err := ReserveAddr()
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
}

func TestMemberAwaitsItsLatestProcess(t *testing.T) {
	c, err := NewCluster(t.TempDir(), "a", "b")
	if err != nil {
		t.Fatal(err)
	}
	c.EndWith(t)
	a := c.Members[0]
	if got, want := c.Table(a), "b="+c.Members[1].Addr; got != want {
		t.Errorf("the table is %q, want %q", got, want)
	}
	if err := a.Start(echo()); err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(a.In, "first")
	if err := a.Await("first", time.Minute); err != nil {
		t.Fatal(err)
	}
	if a.Start(echo()) == nil {
		t.Error("the member runs twice")
	}
	c.Kill()
	if err := a.Start(echo()); err != nil {
		t.Fatal(err)
	}
	a.In.Close()
	if err := a.Await("first", time.Hour); err == nil || a.Up() {
		t.Errorf("after the exit, Await returns %v", err)
	}
}
