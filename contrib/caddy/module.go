// Package replkvcaddy is a storage module for Caddy. Each server embeds a member of a replkv
// cluster, so that all share their certificates without a database:
//
//	{
//		storage replkv {
//			peers a=10.0.0.1:7000,b=10.0.0.2:7000,c=10.0.0.3:7000
//			secret {file./etc/caddy/replkv.secret}
//		}
//	}
//
// README.md describes the settings.
package replkvcaddy

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/caddyserver/caddy/v2"
	"github.com/caddyserver/certmagic"
)

func init() { caddy.RegisterModule(Module{}) }

// Module is caddy.storage.replkv. It needs Secret, and exactly one of Peers, Join and Endpoints.
// Each text may contain global placeholders, such as {env.NAME} and {file.PATH}.
type Module struct {
	// Peers lists all members, including this one, as in replkv.Config.
	Peers string `json:"peers,omitempty"`
	// Join is a name that resolves to all servers, with a port, such as "caddy.internal:7000".
	Join string `json:"join,omitempty"`
	// Endpoints lists the addresses of a cluster that runs elsewhere, separated by commas. The
	// server then has no member, and no copy of its own.
	Endpoints string `json:"endpoints,omitempty"`
	// Secret is the cluster's secret. With Endpoints, it can be a credential that may write below
	// Prefix.
	Secret string `json:"secret,omitempty"`
	// EncryptionKey encrypts each file in the store. It is a list of keys, as for package encrypt,
	// and the same on all servers.
	EncryptionKey string `json:"encryption_key,omitempty"`
	// Prefix begins each of Caddy's keys. The default is "caddy/".
	Prefix string `json:"prefix,omitempty"`

	// ID names this member. By default, the machine's name or address decides.
	ID string `json:"id,omitempty"`
	// Dir is the member's directory. The default is "replkv" in Caddy's directory for data.
	Dir string `json:"dir,omitempty"`
	// Listen is the member's own address, if the default does not work.
	Listen string `json:"listen,omitempty"`
	// Voters is how many members vote. The default is 3.
	Voters int `json:"voters,omitempty"`
	// Archive is where every change is copied to: s3://bucket/prefix, or a directory that all
	// members share. A directory must be absolute, or begin with ./ or ../.
	Archive string `json:"archive,omitempty"`
	// EncryptTo is a public key of age, for the archive.
	EncryptTo string `json:"encrypt_to,omitempty"`
	// ArchiveRestore restores the newest data from Archive if the directories of all servers are
	// empty.
	ArchiveRestore bool `json:"archive_restore,omitempty"`
	// Identity is the file with the secret key for EncryptTo. ArchiveRestore needs it for an
	// encrypted archive.
	Identity string `json:"identity,omitempty"`

	key     string // in the pool
	cluster *cluster
}

var (
	_ caddy.Provisioner      = (*Module)(nil)
	_ caddy.CleanerUpper     = (*Module)(nil)
	_ caddy.StorageConverter = (*Module)(nil)
)

// pool keeps a member running while one configuration replaces another.
var pool = caddy.NewUsagePool()

// CaddyModule implements caddy.Module.
func (Module) CaddyModule() caddy.ModuleInfo {
	return caddy.ModuleInfo{ID: "caddy.storage.replkv", New: func() caddy.Module { return new(Module) }}
}

// Provision checks the settings. The member starts at the first use of the storage, or once the
// configuration runs. So "caddy validate" usually starts none.
func (m *Module) Provision(ctx caddy.Context) error {
	s, err := m.settings(caddy.NewReplacer())
	if err != nil {
		return err
	}
	shared, _, err := pool.LoadOrNew(s.poolKey(), func() (caddy.Destructor, error) { return newCluster(s) })
	if err != nil {
		return errors.New(hide(err.Error()))
	}
	m.key, m.cluster = s.poolKey(), shared.(*cluster)
	if m.cluster.settings != s {
		return fmt.Errorf("the member in %s is running with other settings; restart Caddy to change them", s.Dir)
	}
	go m.cluster.startWith(ctx)
	return registerMetrics(ctx.GetMetricsRegistry())
}

// startWith keeps the member running once the configuration of ctx is the active one. Caddy tells
// only its apps of that.
func (c *cluster) startWith(ctx caddy.Context) {
	for caddy.ActiveContext().Context != ctx.Context {
		if caddy.Exiting() {
			c.interrupt() // Caddy cannot exit while this configuration waits for the quorum
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(100 * time.Millisecond):
		}
	}
	c.supervise()
}

// Cleanup shuts the member down, unless the next configuration uses it.
func (m *Module) Cleanup() error {
	if m.cluster == nil {
		return nil
	}
	m.cluster = nil
	_, err := pool.Delete(m.key)
	return err
}

// CertMagicStorage implements caddy.StorageConverter.
func (m *Module) CertMagicStorage() (certmagic.Storage, error) {
	if m.cluster == nil {
		return nil, errors.New("the storage replkv is not provisioned")
	}
	if isImport(os.Args) {
		return newImporting(m.cluster), nil
	}
	return m.cluster.storage, nil
}
