package pgbackrest

import (
	"fmt"
	"strings"
	"testing"
)

func TestDeniedPath(t *testing.T) {
	for output, want := range map[string]string{
		"ERROR: [041]: unable to open file '/a b/archive.info' for read: [13] Permission denied": "/a b/archive.info",
		"ERROR: [047]: unable to create path '/usr/nope': [13] Permission denied":                "/usr/nope",
		"ERROR: [041]: Permission denied":                                                        "",
		"ERROR: [047]: unable to create path '/usr/nope': [30] Read-only file system":            "",
	} {
		if got := DeniedPath(fmt.Errorf("read: %w", newError("info", 41, output))); got != want {
			t.Errorf("%s: got %q, want %q", output, got, want)
		}
	}
}

func TestErrorKeepsItsCauseAndGuessesNone(t *testing.T) {
	const hints = "\n       HINT: backup.info cannot be opened and is required to perform a backup.\n"
	for _, c := range []struct {
		code          int
		output        string
		cause, absent string
	}{
		{102, "ERROR: [102]: remote-0 process on 'n2' terminated unexpectedly [102]: unable to execute '/c': [13] Permission denied",
			"unable to execute '/c': [13] Permission denied", "owner"},
		{127, "pgbackrest: error while loading shared libraries: libpq.so.5: cannot open shared object file", "libpq.so.5", "not installed"},
		{75, "WARN: repo1: [FileOpenError] unable to load info file '/r/backup.info' or '/r/backup.info.copy':\n      FileOpenError: " +
			"raised from remote-0 ssh protocol on 'n2': unable to open file '/r/backup.info' for read: [5] Input/output error" + hints +
			"ERROR: [075]: no backup set found to restore", "on 'n2': unable to open file '/r/backup.info' for read: [5] Input/output", "HINT"},
		{50, "ERROR: [050]: unable to acquire lock on file '/l/main.lock': Permission denied", "'/l/main.lock': Permission denied", "running"},
		{64, "ERROR: [064]: unable to write '/data/1': [28] No space left on device", "(unable to write '/data/1'", "repository is full"},
		{56, "WARN: unable to check pg1: [DbConnectError] unable to connect to 'dbname='postgres'': connection to server failed: " +
			"FATAL:  role \"postgres\" is not permitted to log in\nERROR: [056]: unable to find primary cluster", "permitted to log in", "primary"},
		{49, "ERROR: [049]: unable to get address for 'store': [-2] Name or service not known", "'store': [-2] Name or service", "ERROR"},
		{39, "ERROR: [039]: HTTP request failed with 400:\n *** Path/Query ***:\n GET /\n x-amz-date: 1\n <Error><Code>InvalidRegion</Code>",
			"failed with 400 (the server says: InvalidRegion)", "x-amz"},
		{57, "ERROR: [057]: unable to execute query 'select\n1': ERROR:  out of memory", "query: ERROR: out of memory", "select"},
	} {
		if got := newError("restore", c.code, c.output).Error(); !strings.Contains(got, c.cause) || strings.Contains(got, c.absent) {
			t.Errorf("got %q, want %q without %q", got, c.cause, c.absent)
		}
	}
}
