package main

// Writes must resume, and a member must not be healthy while they cannot.
var ofLiveness = []mutant{
	{
		name: "followers never replace a leader that does not work",
		file: "internal/consensus/distrust.go",
		old:  "return 1+int(others.Load()) > len(voters)/2",
		new:  "return 1+int(others.Load()) > len(voters)",
		by:   trial{seed: 8, why: `did not resume within`},
	},
	{
		name: "a leader does not notice that its entries are not committed",
		file: "internal/consensus/delay.go",
		old:  "if stuck > w.timeout {",
		new:  "if stuck > 100*w.timeout {",
		by:   trial{seed: 3, why: `reports that it is healthy`},
	},
}
