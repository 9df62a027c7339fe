package main

// An orchestrator stops the next replica as soon as a new one is ready.
var ofReadiness = []mutant{
	{
		name: "a new replica is ready as soon as it can read",
		file: "internal/member/membership/gate.go",
		old:  `s.Gate, s.Held = place.GateClosed, "it has just joined"`,
		new:  `s.Gate = place.GatePassed`,
		by:   trial{profile: "orchestrator", seed: 5, why: `the quorum is lost`},
	},
}
