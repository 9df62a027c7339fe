package budget

// Remote are the sizes for the large values of remote clients.
type Remote struct {
	Answers int // bytes that are being sent
	Uploads int // bytes that are arriving, or being written. Each takes about twice the memory of an answer's
	Reads   int // how many reads may load values of unknown size at a time
}

// Remote returns the sizes in this process. They are twice as large if the heap has a limit, because
// garbage cannot double them then. maxInFlight is Config.MaxInFlightBytes.
func (p Process) Remote(maxInFlight int64) Remote {
	bytes := p.budget() / 16
	if p.Limited {
		bytes *= 2
	}
	return Remote{
		// With the express lane, this stays below the unread responses at which a listener closes connections.
		Answers: int(min(max(bytes, 4*mib), 104*mib)),
		// With the other lanes, this stays below maxInFlight, so that no write is refused after its wait.
		Uploads: int(min(max(bytes/2, 4*mib), 64*mib, maxInFlight/2)),
		Reads:   int(min(max(bytes/(2*mib), 4), 256)),
	}
}
