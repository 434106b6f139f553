package pgbackrest

import (
	"crypto/sha256"
	"fmt"
	"path"

	"pgha/internal/base/fsx"
)

// pgBackRest takes an SSH key and CA certificates only as files. Each such side file is named after its contents, so a configuration
// never meets the file of another one.

// SideFilePrefix begins the name of each side file.
const SideFilePrefix = "credential-"

func sideFilePath(dir, text string) string {
	return path.Join(dir, fmt.Sprintf("%s%.8x", SideFilePrefix, sha256.Sum256([]byte(text))))
}

// WriteSideFiles writes the files that the configuration names. gid is the PostgreSQL group, which must be able to enter SideFileDir.
func (c Config) WriteSideFiles(gid int) error {
	for _, r := range c.Repos {
		text := r.CA
		if r.Store.Kind == SFTP {
			text = r.Key.Secret
		}
		if text == "" {
			continue
		}
		if err := fsx.WriteIfChanged(sideFilePath(c.SideFileDir, text), []byte(text), 0o640, fsx.KeepOwner, gid); err != nil {
			return fmt.Errorf("write the key or the CA of the repository: %w", err)
		}
	}
	return nil
}
