package sizing

// Remote are the sizes for the large values of remote clients.
type Remote struct {
	Answers int // bytes that are being sent
	Uploads int // bytes that are arriving, or being written. Each takes about twice the memory of an answer's
	// These are added for transfers that turn out to be slow, and so make little garbage.
	SlowAnswers int
	SlowUploads int
	Reads       int // how many reads may load values of unknown size at a time
}

// Remote returns the sizes in this process. They are twice as large if the heap has a limit, because
// garbage cannot double them then. maxInFlight is Config.MaxInFlightBytes.
func (p Process) Remote(maxInFlight int64) Remote {
	bytes := p.budget() / 16
	if p.Limited {
		bytes *= 2
	}
	// With the express lane, the answers stay below the unread responses at which a listener closes connections.
	// With all lanes, the uploads stay below maxInFlight, so that no write is refused after its wait.
	maxAnswers, maxUploads := int64(104*mib), min(64*mib, maxInFlight/2)
	answers := min(max(bytes, 4*mib), maxAnswers)
	uploads := min(max(bytes/2, 4*mib), maxUploads)
	return Remote{
		Answers:     int(answers),
		Uploads:     int(uploads),
		SlowAnswers: int(min(2*answers, maxAnswers-answers)),
		SlowUploads: int(min(2*uploads, maxUploads-uploads)),
		Reads:       int(min(max(bytes/(2*mib), 4), 256)),
	}
}
