package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// describeMetrics prints what the collector registers, including the metrics that have no value on
// a single member.
const describeMetrics = `package main

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/replkv/replkv"
	"github.com/replkv/replkv/metrics"
)

type source struct{ metrics.Source }

func (source) Status() replkv.Status { return replkv.Status{ID: "a"} }

func main() {
	all := make(chan *prometheus.Desc)
	go func() {
		metrics.NewCollector(source{}, nil).Describe(all)
		close(all)
	}()
	for d := range all {
		fmt.Println(d)
	}
}
`

var description = regexp.MustCompile(`fqName: "(\w+)".* constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}`)

// metricFacts adds the name and the labels of each metric.
func metricFacts(t tree, f facts) error {
	program := filepath.Join(t.work, "describe.go")
	if err := os.WriteFile(program, []byte(describeMetrics), 0o644); err != nil {
		return err
	}
	out, err := t.goIn(".", "run", program)
	if err != nil {
		return err
	}
	return parseMetrics(out, f)
}

// parseMetrics reads the output of describeMetrics.
func parseMetrics(out string, f facts) error {
	for line := range strings.SplitSeq(strings.TrimSpace(out), "\n") {
		m := description.FindStringSubmatch(line)
		if m == nil {
			return fmt.Errorf("cannot parse the description of a metric: %q", line)
		}
		f.add(subject{name: m[1]}, "metric %s", m[1])
		for label := range strings.SplitSeq(m[2]+","+m[3], ",") {
			if name, _, _ := strings.Cut(label, "="); name != "" {
				f.add(subject{name: m[1] + "{" + name + "}", owners: []string{m[1]}}, "label %s of %s", name, m[1])
			}
		}
	}
	return nil
}
