package bridge

// BootstrapRules relaxes the rules that keep members with lost disks from starting an empty cluster. It
// is for replkv-etcd, whose users expect etcd's rules, and for clusters in tests.
type BootstrapRules struct {
	// Majority lets a majority of InitialCluster start the cluster, without asking the others
	// whether they have data.
	Majority bool
	// SoleMemberMayGrow lets a member add a second one, although its own settings list only itself.
	SoleMemberMayGrow bool
}

// Config is implemented by *replkv.Config, which this package cannot import.
type Config interface{ bootstrap() *BootstrapRules }

// BootstrapOf returns those rules of cfg, so that the caller can read or change them.
func BootstrapOf(cfg Config) *BootstrapRules { return cfg.bootstrap() }

// Settings makes the type that embeds it a Config.
type Settings struct{ b BootstrapRules }

func (s *Settings) bootstrap() *BootstrapRules { return &s.b }
