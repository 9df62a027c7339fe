package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// browser is a headless Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

// newBrowser starts a browser. The test fails if the browser reports any errors, for example from
// scripts or the Content-Security-Policy.
func newBrowser(t *testing.T) *browser {
	names := []string{"chromium", "chromium-browser", "google-chrome", "chrome"}
	i := slices.IndexFunc(names, func(name string) bool { _, err := exec.LookPath(name); return err == nil })
	if i < 0 {
		t.Skip("Chromium is not installed")
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(names[i]), chromedp.NoSandbox)
	ctx, stop := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, cancel := chromedp.NewContext(ctx)
	console := chromedp.Console(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for m, err := range console {
			if err == nil && m.Source != "network" { // network errors are expected, because members are killed
				t.Error("the browser reports:", m)
			}
		}
	})
	t.Cleanup(func() {
		cancel()
		stop()
		wg.Wait()
	})
	return &browser{t, ctx}
}

func (b *browser) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	if err := chromedp.Do(ctx, actions...); err != nil {
		b.t.Fatal(err)
	}
}

// follow runs an action that leads to another page, and waits until that has loaded.
func (b *browser) follow(action chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	if _, err := chromedp.RunResponse(ctx, action); err != nil {
		b.t.Fatal(err)
	}
}

// ask runs an action and returns its result.
func ask[T any](b *browser, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, time.Minute)
	defer cancel()
	v, err := chromedp.Run(ctx, action)
	if err != nil {
		b.t.Fatal(err)
	}
	return v
}

func (b *browser) open(url string) {
	b.t.Helper()
	b.do(chromedp.Navigate(url))
}

func (b *browser) pause(d time.Duration) {
	b.t.Helper()
	b.do(chromedp.Sleep(d))
}

// find opens the members' pages until one of them contains the sentence, and returns that member's
// ID. It keeps trying, because the leader may change at any time on a busy machine.
func (b *browser) find(pages map[string]string, sentence string) (id string) {
	b.t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); b.pause(50 * time.Millisecond) {
		for id, url := range pages {
			b.open(url)
			if strings.Contains(b.text("#health"), sentence) {
				return id
			}
		}
	}
	b.t.Fatalf("no page shows %q", sentence)
	return ""
}

// see waits until an element contains the given text.
func (b *browser) see(element, text string) {
	b.t.Helper()
	for end := time.Now().Add(30 * time.Second); !strings.Contains(b.text(element), text); b.pause(50 * time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("%s never shows %q, but %q", element, text, b.text(element))
		}
	}
}

// until waits until a JavaScript expression is true.
func (b *browser) until(condition string) {
	b.t.Helper()
	for end := time.Now().Add(30 * time.Second); !ask(b, chromedp.Evaluate[bool](condition)); b.pause(50 * time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("%s never holds on the page with %q", condition, b.text("body"))
		}
	}
}

func (b *browser) text(element string) string {
	b.t.Helper()
	return ask(b, chromedp.Evaluate[string](fmt.Sprintf(`document.querySelector(%q)?.innerText ?? ""`, element)))
}

// layoutFlaws lists the cells that overflow, and the words of states that are broken across lines.
const layoutFlaws = `(() => {
	const flaws = [];
	for (const e of document.querySelectorAll("table, th, td, dd, form")) {
		if (e.scrollWidth > e.clientWidth + 1 || e.getBoundingClientRect().right > document.body.getBoundingClientRect().right) flaws.push("overflows: " + e.innerText);
	}
	const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	while (texts.nextNode()) {
		for (const word of texts.currentNode.data.matchAll(/\b(healthy|degraded|leader|follower|candidate|ready|delayed|running|dead|lagging|incomplete|paused)\b/gi)) {
			const range = new Range();
			range.setStart(texts.currentNode, word.index);
			range.setEnd(texts.currentNode, word.index + word[0].length);
			if (range.getClientRects().length > 1) flaws.push("is broken: " + word[0]);
		}
	}
	return flaws;
})()`

// shoot takes full-page screenshots in light and dark mode, at desktop and phone size.
func (b *browser) shoot(name string) {
	b.t.Helper()
	for _, device := range []struct {
		name          string
		width, height int64
	}{{"phone", 320, 700}, {"desktop", 1200, 800}} {
		for _, theme := range []string{"dark", "light"} {
			b.do(chromedp.EmulateViewport(device.width, device.height, chromedp.EmulateScale(1.5)))
			dark := &emulation.MediaFeature{Name: "prefers-color-scheme", Value: theme}
			if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{dark}}); err != nil {
				b.t.Fatal(err)
			}
			b.pause(300 * time.Millisecond) // lets the charts adapt to the new size
			if overflow := ask(b, chromedp.Evaluate[int](`document.documentElement.scrollWidth - innerWidth`)); overflow > 0 {
				b.t.Errorf("%s: the page is %d pixels wider than a %s", name, overflow, device.name)
			}
			if flaws := ask(b, chromedp.Evaluate[[]string](layoutFlaws)); len(flaws) > 0 {
				b.t.Errorf("%s on a %s: %q", name, device.name, flaws)
			}
			png := ask(b, chromedp.FullScreenshot(100))
			file := filepath.Join(b.t.ArtifactDir(), fmt.Sprintf("%s-%s-%s.png", name, device.name, theme))
			if err := os.WriteFile(file, png, 0o600); err != nil {
				b.t.Fatal(err)
			}
		}
	}
}
