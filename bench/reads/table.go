package reads

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/replkv/replkv/bench/load"
)

// A table has a cell for each kind of read and each store.
type table struct {
	rows  []string
	cells map[[2]string]*cell
}

// A cell contains the costs of a key, for each round.
type cell struct{ micros, reads []float64 }

func (t *table) cell(row, store string) *cell {
	if !slices.Contains(t.rows, row) {
		t.rows = append(t.rows, row)
	}
	if t.cells == nil {
		t.cells = map[[2]string]*cell{}
	}
	at := [2]string{row, store}
	if t.cells[at] == nil {
		t.cells[at] = &cell{}
	}
	return t.cells[at]
}

func (c *cell) add(cost load.Cost, keys int) {
	c.micros = append(c.micros, cost.CPU.Seconds()*1e6/float64(keys))
	c.reads = append(c.reads, float64(cost.Reads)/float64(keys))
}

// over returns the median of the rounds' ratios of CPU time.
func (c *cell) over(other *cell) float64 {
	ratios := make([]float64, len(c.micros))
	for i := range ratios {
		ratios[i] = c.micros[i] / other.micros[i]
	}
	return load.Median(ratios)
}

// print prints the medians, and compares each replkv with each store that follows it or is another
// system.
func (t *table) print(w io.Writer, all []*process) error {
	var pairs [][2]string
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprint(tw, "us of CPU (read calls) a key")
	for i, p := range all {
		fmt.Fprint(tw, "\t", p.name)
		for j, other := range all {
			if p.system == "replkv" && (j > i || other.system != p.system) {
				pairs = append(pairs, [2]string{p.name, other.name})
			}
		}
	}
	for _, pair := range pairs {
		fmt.Fprintf(tw, "\t%s/%s", pair[0], pair[1])
	}
	for _, row := range t.rows {
		fmt.Fprint(tw, "\n", row)
		for _, p := range all {
			c := t.cell(row, p.name)
			fmt.Fprintf(tw, "\t%.2f (%.2f)", load.Median(c.micros), load.Median(c.reads))
		}
		for _, pair := range pairs {
			fmt.Fprintf(tw, "\t%.2fx", t.cell(row, pair[0]).over(t.cell(row, pair[1])))
		}
	}
	fmt.Fprintln(tw)
	return tw.Flush()
}
