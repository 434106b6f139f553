package pgbackrest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pgha/internal/base/run"
)

// firstRelease is the oldest pgBackRest that supports each major version of PostgreSQL.
var firstRelease = map[int]string{16: "2.46", 17: "2.53.1", 18: "2.55"}

// InstalledRelease returns pgBackRest's version, for example "2.45", or "" if the program does not run.
func InstalledRelease(ctx context.Context) string {
	out, err := run.Output(ctx, Program, "version")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(strings.TrimPrefix(out, "pgBackRest"))
}

// SupportsPostgres returns an error if a release of pgBackRest is known to be too old for a major version of PostgreSQL.
func SupportsPostgres(release string, major int) error {
	if have := parseRelease(release); have[0] > 0 && slices.Compare(have, parseRelease(firstRelease[major])) < 0 {
		return fmt.Errorf("pgBackRest %s does not support PostgreSQL %d, which needs %s or newer", release, major, firstRelease[major])
	}
	return nil
}

// SupportsBlocks reports whether a release restores block incremental backups reliably. They exist since 2.46, but 2.48, 2.50
// and 2.55 fixed errors in their restore. The last one affected every repository but the first.
func SupportsBlocks(release string) bool {
	return slices.Compare(parseRelease(release), parseRelease("2.55")) >= 0
}

// explainOldRelease returns a message if release is too old for the backup that o names, or "". pgBackRest itself reports damage.
func explainOldRelease(release string, backups []Backup, o RestoreOptions) string {
	if SupportsBlocks(release) ||
		!slices.ContainsFunc(backups, func(b Backup) bool { return b.Blocks && b.Repo == o.Repo && b.Label == o.Backup }) {
		return ""
	}
	return fmt.Sprintf("the backup %s is block incremental, and pgBackRest %s failed to read it: install pgBackRest 2.55 or later",
		o.Backup, release)
}

func parseRelease(release string) []int {
	n := make([]int, 3)
	_, _ = fmt.Sscanf(release, "%d.%d.%d", &n[0], &n[1], &n[2]) // missing parts stay 0
	return n
}
