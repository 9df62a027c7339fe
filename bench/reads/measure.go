package reads

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/replkv/replkv/bench/reader"
)

const (
	shortRead = 100
	longRead  = 10_000
)

// A kind of read covers some keys. One measurement consists of several such reads.
type kind struct {
	name        string
	op          reader.Op
	keys, reads int
}

var kinds = []kind{
	{"Scan 100, reverse", reader.Reverse, shortRead, 40},
	{"Scan 100, keys only", reader.Keys, shortRead, 200},
	{"Scan 10,000", reader.Scan, longRead, 1},
	{"Scan 10,000, reverse", reader.Reverse, longRead, 1},
	{"Scan 10,000, keys only", reader.Keys, longRead, 2},
	{"Count 10,000", reader.Count, longRead, 2},
}

// places chooses keys that have probably not been read yet. Short reads are spread over the lower
// half of the keys, and long ones follow each other in the upper half.
type places struct {
	rng             *rand.Rand
	half            int
	rising, falling int // how many long reads there were with and without values
}

func (p *places) request(k kind) reader.Request {
	r, slots := reader.Request{Op: k.op, Keys: k.keys}, p.half/longRead
	for range k.reads {
		var at int
		switch {
		case k.keys < longRead:
			at = p.rng.IntN(p.half - k.keys)
		case k.op.ScansValues():
			at = p.half + p.rising%slots*longRead
			p.rising++
		default: // from the other end, because Pebble loads the values with the keys
			at = p.half + (slots-1-p.falling%slots)*longRead
			p.falling++
		}
		r.Starts = append(r.Starts, at)
	}
	return r
}

// A step is one measurement of each store.
type step struct {
	row  string
	cold bool
	reader.Request
}

// plan returns the Gets that make a store open its files, and the steps that follow them.
func (o *options) plan() (opening reader.Request, steps []step) {
	p := places{rng: rand.New(rand.NewPCG(1, 2)), half: o.data.Keys / 2}
	opening = reader.Request{Op: reader.Get, Keys: 1}
	for range 3000 {
		opening.Starts = append(opening.Starts, p.rng.IntN(o.data.Keys))
	}
	for range o.rounds {
		for _, k := range kinds {
			cold := p.request(k)
			warm := cold
			warm.Starts = slices.Repeat(cold.Starts, 3)
			steps = append(steps, step{k.name + ", cold", true, cold}, step{k.name + ", warm", false, warm})
		}
	}
	return opening, slices.DeleteFunc(steps, func(s step) bool { return !o.only.MatchString(s.row) })
}

var notInFileName = regexp.MustCompile(`\W+`)

// measure lets the stores take turns at each step, in a random order.
func (o *options) measure(all []*process, cache int64) (*table, error) {
	opening, steps := o.plan()
	for _, p := range all {
		if _, err := p.ask(opening); err != nil {
			return nil, err
		}
	}
	t := &table{}
	for _, s := range steps {
		for _, i := range rand.Perm(len(all)) {
			p := all[i]
			c := t.cell(s.row, p.name)
			if o.disk && s.cold {
				if err := p.eachFile(uncacheFile); err != nil {
					return nil, err
				}
			}
			if o.profiles != "" {
				s.Profile = filepath.Join(o.profiles, fmt.Sprintf("%s-%d-%s-%d.prof", p.name, cache>>20, notInFileName.ReplaceAllString(s.row, ""), len(c.micros)))
			}
			cost, err := p.ask(s.Request)
			if err != nil {
				return nil, err
			}
			c.add(cost, len(s.Starts)*s.Keys)
		}
	}
	return t, nil
}
