package main

// The jobs of a group must run in the order of their commits, and a group must never stand still.
var ofQueues = []mutant{
	{
		name: "the jobs of a group run in the order of their keys",
		file: "queue/group.go",
		old:  "if next.rev == 0 || p.committed() < next.committed() {",
		new:  "if next.rev == 0 {",
		by:   byGroupModel,
	},
	{
		name: "a job of a paused group runs",
		file: "queue/claim.go",
		old:  "kv.Absent(pauseKey(from.id))",
		new:  "kv.Absent(pausedKeys)",
		by:   byGroupModel,
	},
	{
		name: "a group waits after a worker has died with its turn",
		file: "queue/rescue.go",
		old:  "w.departed = true",
		new:  "w.departed = false",
		by:   byGroupModel,
	},
}

var byGroupModel = trial{
	pkg: "queue",
	run: "^TestGroupsFollowModel$",
	why: "the jobs that run are",
}
