package main

// Writes must resume, and a member must not be healthy while they cannot.
var ofLiveness = []mutant{
	{
		name: "followers never replace a leader that does not work",
		file: "internal/member/consensus/distrust.go",
		old:  "return votes > len(voters)/2",
		new:  "return votes > len(voters)",
		by:   trial{seed: 8, why: `did not resume within`},
	},
	{
		name: "a leader does not notice that its entries are slow to commit",
		file: "internal/member/consensus/delay.go",
		old:  "time.Since(c.waiting[i].at) > c.limit",
		new:  "time.Since(c.waiting[i].at) > 100*c.limit",
		by:   trial{seed: 3, why: `reports that it is healthy`},
	},
}
