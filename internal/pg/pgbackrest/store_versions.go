package pgbackrest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
)

// firstVersionsRelease introduced the option repo-target-time.
const firstVersionsRelease = "2.54"

// msgTooManyVersions explains a limit of pgBackRest before 2.60: it reads only the first page of a listing of versions in S3.
const msgTooManyVersions = "this pgBackRest cannot read a directory that has more than 1,000 versions in S3: install 2.60 or later; " +
	"or copy the repository's earlier state, and restore the copy with --store (pgha help deleted-backups)"

// CheckVersionsReadable returns an error unless this release of pgBackRest can read an earlier state of the store.
func (s Store) CheckVersionsReadable(release string) error {
	if !s.Kind.IsObjectStorage() {
		return errors.New("a directory has no earlier versions: restore a snapshot of its file system, and name that with --store")
	}
	if slices.Compare(parseRelease(release), parseRelease(firstVersionsRelease)) < 0 {
		return fmt.Errorf("pgBackRest %s cannot read earlier versions of a repository: install %s or later, as in Debian 13 or PGDG",
			release, firstVersionsRelease)
	}
	return nil
}

// AsOf returns a runner that reads one repository on versioned storage as it was at a time, by the storage's clock. r.User must be set.
// The time is in a copy of the configuration file, so that no command can read the present state by mistake, not even restore_command.
func (r Runner) AsOf(repo int, at time.Time) (Runner, error) {
	text, err := os.ReadFile(r.Config)
	if err != nil {
		return r, fmt.Errorf("read pgBackRest's configuration: %w", err)
	}
	const section = "[global]\n"
	option := "repo-target-time=" + at.UTC().Format(time.DateTime) + "+00\n"
	past := strings.Replace(string(text), section, section+option, 1)
	r.Config += ".past"
	r.onlyRepo = []string{repoFlag(repo)}
	return r, fsx.WriteFile(r.Config, []byte(past), 0o640, fsx.KeepOwner, int(r.User.Gid))
}

// ArchiveFiles is [Runner.Archive] without the fork points. It opens no file, and so works in a damaged repository too.
func (r Runner) ArchiveFiles(ctx context.Context, repo int, archive string) (Archive, error) {
	return r.listArchive(ctx, repo, "archive/"+Stanza+"/"+archive, "--recurse")
}

// CreateStanzaOffline is [Runner.CreateStanza] for a stopped database.
func (r Runner) CreateStanzaOffline(ctx context.Context) error {
	return r.runLogged(ctx, shortTimeout, nil, "stanza-create", "--no-online")
}

// IsUnreadable reports whether the storage answered, but a file is missing or cannot be decrypted. An earlier version may be intact.
func (e *Error) IsUnreadable() bool {
	return e.Message == msgWrongPassphrase || strings.Contains(e.Output, "FileMissingError") || strings.Contains(e.Output, "missing file")
}
