package consensus

import (
	"log/slog"
	"time"
)

// peakLog logs when the process begins and ceases to wait long for processors.
type peakLog struct {
	log     *slog.Logger
	long    time.Duration // the shortest scheduling latency that is worth a warning
	lasting time.Duration // how long a change must last

	warned  bool
	changed time.Time // since when the latencies have contradicted the log, or zero
}

func (p *peakLog) note(latency time.Duration) {
	switch long := latency >= p.long; {
	case long == p.warned:
		p.changed = time.Time{}
	case p.changed.IsZero():
		p.changed = time.Now()
	case time.Since(p.changed) < p.lasting:
	case long:
		p.warned, p.changed = true, time.Time{}
		p.log.Warn("calls are slow because this process keeps all its processors busy; give it more processors or less work", "wait", latency.Round(time.Millisecond))
	default:
		p.warned, p.changed = false, time.Time{}
		p.log.Info("this process no longer waits long for processors")
	}
}
