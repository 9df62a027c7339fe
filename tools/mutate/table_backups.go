package main

// It must be possible to distinguish a restored cluster from the original one.
var ofBackups = []mutant{
	{
		name: "a restored cluster continues right after the backup's revision",
		file: "store/restore.go",
		old:  "a.st.Revision += command.BootstrapGap",
		new:  "a.st.Revision++",
		by:   trial{pkg: "store", run: "^TestFirstRevision$", why: `format 3: revision 2,`},
	},
	{
		name: "a restored cluster keeps the old cluster's ID",
		file: "internal/member/datadir/identity.go",
		old:  "cluster: bootstrapID(c.Token, c.First, source.Cluster, st)}",
		new:  "cluster: source.Cluster}",
		by:   trial{pkg: "tests/cluster", run: "^TestRestoreFromDifferentBackups$", why: `is not refused|stopped with`},
	},
	{
		name: "a restored cluster keeps the old cluster's sessions",
		file: "store/restore.go",
		old:  "a.dropSessions(), ",
		new:  "",
		by:   trial{pkg: "store", run: "^TestBootstrap$", why: `sessions are left`},
	},
	{
		name: "a recovered cluster loses changes that were only in the log",
		file: "internal/member/datadir/replay.go",
		old:  "r.state.ApplyUntil(r.batch, r.until)",
		new:  "r.state.ApplyUntil(nil, r.until)",
		by:   trial{pkg: "tests/cluster", run: "^TestRecover$", why: `not found`},
	},
	{
		name: "a writer does not compare the archive with its log",
		file: "internal/upkeep/archiver/own.go",
		old:  "case catalog.Fingerprint(&entry) == fingerprint:",
		new:  "case true:",
		by:   trial{pkg: "tests/cluster", run: "^TestDiskThatWasSetBackBranches$", why: `want degraded`},
	},
	{
		name: "the status counts chunks that no listing has shown",
		file: "internal/upkeep/archiver/check.go",
		old:  "if w.plan == nil || (!whole && len(w.unlisted) == 0) {",
		new:  "for ; w.plan != nil && len(w.unlisted) > 0; w.unlisted = w.unlisted[1:] {\nw.plan.Extend(w.unlisted[0].Object)\nw.publishProgress(w.unlisted[0].boundary)\n}\nif true {",
		by:   trial{pkg: "tests/cluster", run: "^TestLagComesFromListingsAndSurvivesRestart$", why: `want degraded|after a restart`},
	},
	{
		name: "initial members restore beside a living cluster",
		file: "internal/upkeep/archiver/liveness.go",
		old:  "s.known[name], err = true, errClusterAlive",
		new:  "s.known[name] = true",
		by:   trial{pkg: "tests/cluster", run: "^TestNoRestoreBesideHiddenCluster$", why: `has left a sign of life`},
	},
	{
		name: "Shutdown succeeds although the archive lacks writes",
		file: "internal/upkeep/archiver/shutdown.go",
		old:  "if f == nil || f.handedOver.Load() {",
		new:  "if true {",
		by:   trial{profile: "lifecycle", seed: 34, why: `is lost although .*Shutdown.* returned nil`},
	},
	{
		name: "a cluster is healthy although its archive has no base",
		file: "internal/upkeep/archiver/health.go",
		old:  "u.unreliable = p.CheckReliable()",
		new:  "u.unreliable = nil",
		by:   trial{pkg: "tests/cluster", run: "^TestNoBaseIsNotHealthy$", why: `want degraded with "has no base"`},
	},
	{
		name: "a cluster is healthy however far its archive lags",
		file: "internal/upkeep/health/verdict.go",
		old:  "archiveGrace = 25 * time.Second",
		new:  "archiveGrace = time.Hour",
		by:   trial{pkg: "internal/upkeep/health", run: "^TestJudge$", why: `archive: Judge = .*healthy`},
	},
}
