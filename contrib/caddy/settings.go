package replkvcaddy

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/caddyserver/caddy/v2"
	"github.com/caddyserver/caddy/v2/caddyconfig/caddyfile"

	"github.com/replkv/replkv"
	"github.com/replkv/replkv/client"
)

// defaultDir is the member's directory within Caddy's directory for data.
const defaultDir = "replkv"

// longWord matches what may be a secret that stands in the wrong place.
var longWord = regexp.MustCompile(`[A-Za-z0-9+=_-]{32,}`)

func hide(message string) string { return longWord.ReplaceAllString(message, "[hidden]") }

// texts returns the settings that are text, by their names in a Caddyfile.
func (m *Module) texts() map[string]*string {
	return map[string]*string{"peers": &m.Peers, "join": &m.Join, "endpoints": &m.Endpoints, "secret": &m.Secret, "prefix": &m.Prefix, "encryption_key": &m.EncryptionKey,
		"id": &m.ID, "dir": &m.Dir, "listen": &m.Listen, "archive": &m.Archive, "encrypt_to": &m.EncryptTo, "identity": &m.Identity}
}

// UnmarshalCaddyfile implements caddyfile.Unmarshaler. The settings have the same names as in JSON.
func (m *Module) UnmarshalCaddyfile(d *caddyfile.Dispenser) error {
	d.Next()
	if d.NextArg() {
		return d.Err("the settings of replkv belong in a block")
	}
	seen := map[string]bool{}
	for d.NextBlock(0) {
		name, args := d.Val(), d.RemainingArgs()
		text := m.texts()[name]
		switch isList := name == "peers" || name == "endpoints" || name == "secret" || name == "encryption_key"; {
		case text == nil && name != "voters" && name != "archive_restore":
			return d.Errf("replkv has no setting %q", hide(name))
		case seen[name]:
			return d.Errf("%s is set twice", name)
		case name == "archive_restore":
			m.ArchiveRestore = true
			if len(args) > 0 {
				return d.Err("archive_restore takes no value")
			}
		case len(args) == 0 || (len(args) > 1 && !isList):
			return d.Errf("%s needs one value", name)
		case text != nil:
			for i := range args[1:] {
				args[i] = strings.TrimSuffix(args[i], ",")
			}
			*text = strings.Join(args, ",")
		default:
			var err error
			if m.Voters, err = strconv.Atoi(args[0]); err != nil || m.Voters < 1 {
				return d.Errf("voters must be a positive number, but is %q", hide(args[0]))
			}
		}
		seen[name] = true
	}
	return nil
}

// settings are those of a Module, with defaults and without placeholders. The Module keeps its
// placeholders, so that no log shows the secret.
type settings Module

func (m Module) settings(r *caddy.Replacer) (settings, error) {
	m.key, m.cluster = "", nil
	for name, text := range m.texts() {
		var err error
		if *text, err = r.ReplaceOrErr(*text, true, true); err != nil {
			return settings{}, fmt.Errorf("%s: %w", name, err)
		}
	}
	ways := 0
	for _, way := range []string{m.Peers, m.Join, m.Endpoints} {
		ways += min(len(way), 1)
	}
	switch {
	case ways != 1:
		return settings{}, errors.New("set exactly one of peers, join and endpoints")
	case m.Secret == "":
		return settings{}, errors.New("secret is missing; generate one with: replkv secret")
	case m.Endpoints != "" && (m.ID+m.Dir+m.Listen+m.Archive != "" || m.Voters != 0):
		return settings{}, errors.New("with endpoints there is no member here, so leave out id, dir, listen, voters and archive")
	case m.EncryptTo != "" && m.Archive == "":
		return settings{}, errors.New("encrypt_to needs archive")
	case m.ArchiveRestore && m.Archive == "":
		return settings{}, errors.New("archive_restore needs archive")
	case m.ArchiveRestore && m.EncryptTo != "" && m.Identity == "":
		return settings{}, errors.New("archive_restore needs identity, the file with the secret key, to read an encrypted archive")
	case m.Identity != "" && m.EncryptTo == "":
		return settings{}, errors.New("identity only decrypts; add encrypt_to, or the archive would not be encrypted")
	}
	m.Prefix = cmp.Or(m.Prefix, "caddy/")
	if m.Endpoints != "" {
		return settings(m), nil
	}
	var err error
	m.Dir, err = filepath.Abs(cmp.Or(m.Dir, filepath.Join(caddy.AppDataDir(), defaultDir)))
	return settings(m), err
}

// poolKey is the same for configurations that must share a member or a client.
func (s settings) poolKey() string {
	return cmp.Or(s.Dir, strings.Join([]string{s.Endpoints, s.Secret, s.Prefix, s.EncryptionKey}, "\x00"))
}

// member returns the configuration of the embedded member.
func (s settings) member() (cfg replkv.Config, err error) {
	cfg = replkv.Config{Dir: s.Dir, ID: s.ID, Peers: s.Peers, Listen: s.Listen, Secret: s.Secret, Voters: cmp.Or(s.Voters, 3), Logger: logger,
		CacheBytes: 32 << 20} // certificates are small, and Caddy has its own cache
	if s.Join != "" {
		cfg.Join = []string{s.Join}
	}
	if cfg.Archive, err = s.archive(); err != nil {
		return cfg, err
	}
	return cfg, cfg.Validate()
}

// client returns the configuration for reaching the members from outside.
func (s settings) client() client.Config {
	cfg := client.Config{Secret: s.Secret}
	for _, entry := range strings.FieldsFunc(cmp.Or(s.Endpoints, s.Peers, s.Join), func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		cfg.Endpoints = append(cfg.Endpoints, entry[strings.IndexByte(entry, '=')+1:])
	}
	return cfg
}
