package replkvcaddy

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/caddyserver/caddy/v2"

	replkvcertmagic "github.com/replkv/replkv/contrib/certmagic"
)

// importing is the storage of "caddy storage import". A member's directory lies among Caddy's files
// by default, so an export of those files includes it. Its files are too large for the store, and
// are no use there.
type importing struct {
	*replkvcertmagic.Storage
	ownDir string // as a name in Caddy's files. For a directory outside of them, it matches no name
	notice sync.Once
}

// isImport reports whether a command line is that of the import. Caddy does not tell a storage what
// it is for.
func isImport(args []string) bool {
	i := slices.Index(args, "storage")
	return i > 0 && slices.Contains(args[i:], "import")
}

func newImporting(c *cluster) *importing {
	data, _ := filepath.Abs(caddy.AppDataDir())
	own, _ := filepath.Rel(data, c.settings.Dir)
	return &importing{Storage: c.storage, ownDir: filepath.ToSlash(own)}
}

// Store lets the import go on, which stops at the first error.
func (s *importing) Store(ctx context.Context, name string, content []byte) error {
	within := func(dir string) bool { return dir != "" && strings.HasPrefix(name, dir+"/") }
	if within(defaultDir) || within(s.ownDir) {
		s.notice.Do(func() { logger.Info("the import skips the directory of a member", "file", name) })
		return nil
	}
	err := s.Storage.Store(ctx, name, content)
	if err != nil && within("ocsp") { // the storage gives up on a staple quickly, even if it is only slow
		logger.Warn("a staple may not be stored, so Caddy will fetch it again", "file", name, "error", err)
		return nil
	}
	return err
}
