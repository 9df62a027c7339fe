package main

// An orchestrator stops the next replica as soon as a new one is ready.
var ofReadiness = []mutant{
	{
		name: "a new replica is ready as soon as it can read",
		file: "internal/member/membership/gate.go",
		old:  "if t.mgr.cfg.Voters < autopilot.MinBootstrapVoters ||",
		new:  "if t.mgr.cfg.Voters >= 0 ||",
		by:   trial{profile: "orchestrator", seed: 5, why: `the quorum is lost`},
	},
}
