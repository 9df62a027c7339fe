package workload

import (
	"errors"
	"fmt"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/replkv/replkv"
)

// register is the state of a key in the model. If a write's outcome is unknown, so is its revision,
// unless a client has read its value. If no client has, no condition can refer to that revision.
type register struct {
	value   string
	rev     replkv.Revision
	version int64 // 0 if the key is absent
}

// registerModel is the model of a register with conditional writes. known contains the revisions of
// all values that have been read.
func registerModel(known map[string]replkv.Revision) porcupine.Model {
	put := func(s register, o *Op, rev replkv.Revision) register {
		return register{value: o.Puts[o.Key], rev: rev, version: s.version + 1}
	}
	return porcupine.Model{
		Partition: func(h []porcupine.Operation) (out [][]porcupine.Operation) {
			by := map[string]int{}
			for _, o := range h {
				key := o.Input.(*Op).Key
				i, ok := by[key]
				if !ok {
					i = len(out)
					by[key], out = i, append(out, nil)
				}
				out[i] = append(out[i], o)
			}
			return out
		},
		Init: func() any { return register{} },
		Step: func(state, in, _ any) (bool, any) {
			s, o := state.(register), in.(*Op)
			holds := !o.Conditional || s.rev == o.If
			unknown := o.Outcome == replkv.OutcomeUnknown || errors.Is(o.Err, replkv.ErrResultDropped)
			switch o.Kind {
			case kindGet:
				it := o.Read[o.Key]
				return string(it.Value) == s.value && it.ModRevision == s.rev && it.Version == s.version, s
			case kindSet, kindSetIf:
				switch {
				case errors.Is(o.Err, replkv.ErrConflict):
					return !holds, s
				case unknown && !holds:
					return true, s
				case unknown:
					rev, ok := known[o.Puts[o.Key]]
					if !ok {
						rev = -1 // must differ from the revision of an absent key
					}
					return true, put(s, o, rev)
				}
				return holds && o.Revision > s.rev, put(s, o, o.Revision)
			default: // kindDelete, kindDelIf
				switch {
				case errors.Is(o.Err, replkv.ErrConflict):
					return !holds, s
				case unknown && !holds:
					return true, s
				case unknown:
					return true, register{}
				}
				return holds && (o.Deleted == 1) == (s.version > 0), register{}
			}
		},
		DescribeOperation: func(in, _ any) string { return in.(*Op).String() },
		DescribeState: func(s any) string {
			x := s.(register)
			return fmt.Sprintf("%.30q at %d, version %d", x.value, x.rev, x.version)
		},
	}
}

// checkerTimeout limits how long checking a history may take in real time. It normally takes
// milliseconds.
const checkerTimeout = time.Minute

// linearizable returns the operations to check. It omits those that neither had an effect nor
// returned any information.
func linearizable(ops []*Op) (out []porcupine.Operation) {
	for _, o := range ops {
		conflict := o.Conditional && errors.Is(o.Err, replkv.ErrConflict)
		failed := o.Outcome == replkv.OutcomeNotDone && !conflict || o.Kind == kindGet && o.Err != nil
		if !failed {
			out = append(out, porcupine.Operation{ClientId: o.Client, Input: o, Call: o.Call, Return: o.Return})
		}
	}
	return out
}

// check uses porcupine to check that the operations on each register are linearizable.
func (registers) check(r *Load) {
	ops := r.hist.of(kindGet, kindSet, kindSetIf, kindDelete, kindDelIf)
	known := map[string]replkv.Revision{}
	for _, o := range ops {
		for _, it := range o.Read {
			known[string(it.Value)] = it.ModRevision
		}
	}
	h, model := linearizable(ops), registerModel(known)
	r.cfg.Count(CountHistories, registerKeys)
	switch result := porcupine.CheckOperationsTimeout(model, h, checkerTimeout); result {
	case porcupine.Illegal:
		_, info := porcupine.CheckOperationsVerbose(model, h, checkerTimeout)
		r.fail("the registers are not linearizable: %s", r.picture(model, info))
	case porcupine.Unknown:
		r.cfg.Count(CountUndecided, registerKeys)
		r.fail("could not decide within %v whether the registers are linearizable", checkerTimeout)
	}
}

// picture writes porcupine's visualization of a history to a file, and returns a message with the
// file's name.
func (r *Load) picture(model porcupine.Model, info porcupine.LinearizationInfo) string {
	name := r.cfg.Picture
	if err := porcupine.VisualizePath(model, info, name); err != nil {
		return fmt.Sprintf("(no visualization: %v)", err)
	}
	return "the visualization is in " + name
}
