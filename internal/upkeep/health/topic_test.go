package health

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestTopicsHaveSections checks each topic in the source, and the link of each alert.
func TestTopicsHaveSections(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	all := func(pattern, text string) (out []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			out = append(out, m[1])
		}
		return out
	}
	page, rules := read("../../../docs/troubleshooting.md"), read("../../../deploy/alerts.yml")
	sections := map[string]bool{}
	for _, title := range all(`(?m)^## (.*)$`, page) {
		sections[strings.ReplaceAll(strings.ToLower(title), " ", "-")] = true
	}
	topics, alerts := all(`Topic = "(.*)"`, read("topic.go")), all(`- alert: (\w+)`, rules)
	links := all(`runbook_url: "`+regexp.QuoteMeta(strings.TrimSuffix(TopicOther.Link(), string(TopicOther)))+`(.*?)"`, rules)
	if len(topics) == 0 || len(links) != len(alerts) {
		t.Fatalf("%d topics, and %d links for %d alerts", len(topics), len(links), len(alerts))
	}
	for _, topic := range append(topics, links...) {
		if !sections[topic] {
			t.Errorf("docs/troubleshooting.md has no section %s", topic)
		}
	}
	for _, alert := range alerts {
		if !strings.Contains(page, "`"+alert+"`") {
			t.Errorf("docs/troubleshooting.md does not name the alert %s", alert)
		}
	}
}
