package pgbackrest

import (
	"context"
	"fmt"

	"pgha/internal/base/wal"
)

// AnyRepo makes [Runner.Get] and [Runner.GetFor] try all repositories.
const AnyRepo = 0

// GetFor is [Runner.Get] for restored data. pgBackRest chooses the archive by a pg_control, and the host may have no other data.
func (r Runner) GetFor(ctx context.Context, dataDir string, repo int, name, to string) error {
	args := append(selectRepo(repo), "--pg1-path="+dataDir, "--io-timeout=5")
	return r.runLogged(ctx, shortTimeout, nil, "archive-get", append(args, name, to)...)
}

func selectRepo(repo int) (flags []string) {
	if repo == AnyRepo {
		return nil
	}
	return []string{repoFlag(repo)}
}

// hideWALAfter returns the start of a restore_command that reports the end of the WAL after a segment, or "" if that is zero.
// The shell lets names with a dot pass, such as history files, and compares the 16 digits of a segment's name that follow the timeline.
func hideWALAfter(last wal.Segment) string {
	if last == (wal.Segment{}) {
		return ""
	}
	position := uint64(last.Log)<<32 | uint64(last.File)
	return fmt.Sprintf("name=%%f; case $name in *.*) ;; *) [ $((0x${name#????????})) -le %d ] || exit 1;; esac; ", position)
}
