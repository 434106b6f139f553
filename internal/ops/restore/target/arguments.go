package target

import (
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"pgha/internal/model/cluster"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/message"
)

// Limits in bytes. A table's name may be two identifiers that consist of doubled quotes.
const (
	maxDatabaseName = 63
	maxTableName    = 257
)

// CheckTableName refuses a name that is too long or is no text.
func CheckTableName(name string) error { return checkName("table", name, maxTableName) }

// CheckDatabaseName refuses a name that is too long or is no text.
func CheckDatabaseName(name string) error { return checkName("database", name, maxDatabaseName) }

func checkName(kind, name string, limit int) error {
	if len(name) > limit || strings.ContainsRune(name, 0) || !utf8.ValidString(name) {
		return cluster.Errorf(cluster.CodeBadRequest, "invalid %s name %.70q: use at most %d bytes of UTF-8 text", kind, name, limit)
	}
	return nil
}

// Command returns the command line of a restore to a target, to which callers add their flags.
func Command(to string) ops.CommandLine {
	return ops.CommandLine("pgha restore").Option("to", strings.TrimSpace(to))
}

// ParseStoreTime parses the time as of which a repository is read, and checks the recovery target against it.
func ParseStoreTime(text, to string, now time.Time) (time.Time, error) {
	stored, err := Parse(text, now, time.Local)
	if err != nil && timeRE.MatchString(text) { // the other errors offer targets that are not times
		return time.Time{}, err
	}
	if stored.At.Unix() <= 0 { // pgBackRest takes 0 for the present
		return time.Time{}, fmt.Errorf("give a time shortly before the deletion, in a form such as %q or \"10 min ago\", not %q",
			message.Time(now), text)
	}
	if t, err := Parse(to, now, time.Local); err == nil && t.At.After(stored.At) {
		return time.Time{}, fmt.Errorf("the repository as of %s cannot have the commits until %s: give an earlier --to, or none", stored, t)
	}
	return stored.At.Truncate(time.Second), nil
}
