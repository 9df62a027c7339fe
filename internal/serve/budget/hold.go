package budget

import (
	"context"
	"time"
)

// maxRecent limits Semaphore.recent, so that one very slow client does not reverse the order for long.
const maxRecent = 8 * time.Second

// Hold is one transfer's share of a Semaphore. One goroutine at a time may enlarge it, and any may
// release it. A nil *Hold has no limit.
type Hold struct {
	budget   *Semaphore
	client   *Client
	deadline time.Time // for all its waits together

	// budget.mu protects these.
	lane   *lane // valid while bytes is not 0
	bytes  int
	due    time.Time   // the deadline of the transfer; zero if it has none, or has not waited
	began  time.Time   // of the transfer; valid while it is watched
	check  *time.Timer // nil unless the hold is watched
	period time.Duration
	wanted func(Demand)
}

// Demand says who waits for the space of a Hold.
type Demand struct {
	Any bool // whether a transfer waits
	Own bool // whether the hold's client has so much that it may be waiting for itself
}

// Hold returns an empty Hold for a transfer of c.
func (r *Semaphore) Hold(c *Client) *Hold { return &Hold{budget: r, client: c} }

// counted returns how much space n bytes need.
func (r *Semaphore) counted(n int) int {
	if n <= Small {
		return 0
	}
	return min(n, r.cfg.Bytes)
}

// Resize changes the hold to n bytes, if that needs no waiting.
func (h *Hold) Resize(n int) bool {
	if h == nil {
		return true
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	return h.resizeLocked(h.budget.counted(n))
}

// Cover is like Resize, but gives nothing back.
func (h *Hold) Cover(n int) bool {
	if h == nil || n <= Small {
		return true
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	return h.resizeLocked(max(h.bytes, h.budget.counted(n)))
}

func (h *Hold) resizeLocked(n int) bool {
	if n == h.bytes {
		return true
	}
	r, to := h.budget, h.lane
	hadTurn := h.bytes > 0 && (h.lane != &r.medium || n <= Medium)
	if !hadTurn {
		to = r.vacantLocked(h.client, n)
	} else if n-h.bytes > to.free {
		return false
	}
	if to == nil {
		return false
	}
	h.setLocked(to, n)
	r.admitLocked(h.client)
	return true
}

// setLocked makes the hold n bytes of a lane.
func (h *Hold) setLocked(to *lane, n int) {
	if h.bytes > 0 {
		h.lane.free += h.bytes
	}
	to.free -= n
	h.client.bytes += n - h.bytes
	h.lane = to
	h.bytes = n
}

// Await changes the hold to n bytes. It has none while it waits.
func (h *Hold) Await(ctx context.Context, n int) error {
	if h.Resize(n) {
		return nil
	}
	h.Release()
	r := h.budget
	var late <-chan time.Time
	if r.cfg.MaxWait > 0 {
		if h.deadline.IsZero() {
			h.deadline = time.Now().Add(r.cfg.MaxWait)
		}
		late = time.After(time.Until(h.deadline))
	}
	r.mu.Lock()
	h.due, _ = ctx.Deadline()
	w := r.enqueueLocked(h, r.counted(n))
	r.mu.Unlock()
	err := ErrFull
	select {
	case err := <-w.done:
		return err
	case <-late:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refuseLocked(w, err)
	return <-w.done
}

// Fill calls read until that needs no more space. read must drop an answer that does not fit.
func (h *Hold) Fill(ctx context.Context, read func() (need int, _ error)) error {
	for {
		need, err := read()
		if need == 0 {
			return err
		}
		if err := h.Await(ctx, need); err != nil {
			return err
		}
	}
}

// Watch says that the transfer now depends on the client. Until Rest or Release, it calls wanted
// after each period that ends while another transfer waits for the hold's space. wanted should call
// Forfeit if the client has stalled, and may call StepAside. A further call of Watch begins a new period.
func (h *Hold) Watch(period time.Duration, wanted func(Demand)) {
	if h == nil {
		return
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	if h.bytes == 0 {
		return
	}
	h.period = period
	h.wanted = wanted
	if h.check != nil {
		h.check.Reset(period)
		return
	}
	h.began = time.Now()
	h.check = time.AfterFunc(period, h.recheck)
}

// recheck ends a period, and begins the next.
func (h *Hold) recheck() {
	var demand Demand
	h.budget.mu.Lock()
	if h.check != nil {
		h.check.Reset(h.period)
		demand = h.budget.demandLocked(h)
	}
	wanted := h.wanted
	h.budget.mu.Unlock()
	if demand.Any {
		wanted(demand)
	}
}

// StepAside moves a watched hold into the lane for slow transfers, if it is slow and that has space.
func (h *Hold) StepAside() {
	r := h.budget
	r.mu.Lock()
	defer r.mu.Unlock()
	if h.check != nil && h.lane != &r.slow && time.Since(h.began) > 2*fastTransfer && h.bytes <= r.slow.free {
		h.setLocked(&r.slow, h.bytes)
		r.admitLocked(h.client)
	}
}

// Rest says that the client has done its part. The hold keeps its space.
func (h *Hold) Rest() {
	if h == nil {
		return
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	h.restLocked()
}

// restLocked records how fast the client was.
func (h *Hold) restLocked() {
	if h.check == nil {
		return
	}
	h.check.Stop()
	h.check = nil
	took := time.Since(h.began)
	h.client.pace = slow
	if took <= fastTransfer {
		h.client.pace = fast
	}
	r := h.budget
	if h.due.IsZero() || time.Until(h.due) > 0 { // otherwise the deadline has cut the transfer short
		r.recent -= r.recent / 16
	}
	r.recent = max(r.recent, min(took, maxRecent))
}

// Release gives the space back.
func (h *Hold) Release() {
	if h == nil {
		return
	}
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	h.restLocked()
	h.resizeLocked(0)
}

// Forfeit is like Release, for a client that has stalled.
func (h *Hold) Forfeit() {
	r := h.budget
	r.mu.Lock()
	defer r.mu.Unlock()
	if h.check == nil { // the client has just finished
		return
	}
	h.check.Stop()
	h.check = nil
	h.client.pace = slow
	h.setLocked(h.lane, 0)
	r.admitNewestLocked(h.lane)
	r.admitLocked(h.client)
}
