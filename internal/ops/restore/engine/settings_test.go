package engine

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/pgdata"
)

func TestRaisePreparedLimit(t *testing.T) {
	const name = "max_prepared_transactions"
	for current, want := range map[string]string{"": "5", "2": "5", "20": "20"} {
		recovery := map[string]string{name: "5"}
		raisePreparedLimit(recovery, map[string]string{name: current})
		if recovery[name] != want {
			t.Errorf("with %q in the cluster: got %s, want %s", current, recovery[name], want)
		}
	}
}

func TestStripJobLibraries(t *testing.T) {
	for preload, want := range map[string]string{
		"":                           "",
		"pg_cron":                    "",
		"pg_stat_statements,pg_cron": "pg_stat_statements",
		`$libdir/pg_cron, "timescaledb", pg_net.so, pgaudit`: `"timescaledb", pgaudit`,
	} {
		if got := WithoutJobLibraries(preload); got != want {
			t.Errorf("of %q is left %q, want %q", preload, got, want)
		}
	}
}

func TestExitErrorFromLog(t *testing.T) {
	const stamp = "2026-12-21 14:03:00.000 GMT [7] "
	for _, tc := range []struct{ name, log, want string }{
		{"a library", stamp + "FATAL:  could not access file \"postgis\": No such file or directory\n" +
			stamp + "LOG:  database system is shut down\n", "install the package"},
		{"the first error counts", stamp + "FATAL:  one\n" + stamp + "FATAL:  two\n", "does not start: one"},
		{"the store is away", "WARN: repo1: [HostConnectError] unable to connect to 'store:443'\n      HINT: x\nERROR: [103]: unable to find a valid repository\n" +
			stamp + "FATAL:  could not restore file \"000000010000000000000007\" from archive: child process exited with exit code 255\n" +
			stamp + "LOG:  database system is shut down\n",
			"stopped at the WAL file 000000010000000000000007, which cannot be fetched from the repository: the repository does not answer (repo1: [HostConnectError] unable to connect to 'store:443'): check the network and the repository's address. Repeat the command"},
		{"the store says nothing", stamp + "FATAL:  could not restore file \"00000002.history\" from archive: child process exited with exit code 255\n",
			"pgBackRest reported no reason. Repeat"},
		{"a refused connection", stamp + "FATAL:  the database system is starting up\n" + stamp + "PANIC:  two\n", "does not start: two"},
		{"killed", stamp + "LOG:  startup process (PID 8) was terminated by signal 9: Killed\n" +
			stamp + "LOG:  database system is shut down\n", "terminated by signal 9"},
		{"a detail", stamp + "FATAL:  one\n" + stamp + "DETAIL:  two\n", "does not start: one DETAIL: two"},
		{"nothing", "", "exited unexpectedly"},
	} {
		if err := exitErrorFromLog(tc.log); !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
	err := exitErrorFromLog(stamp + "LOG:  last completed transaction was at log time 2026-12-21 14:02:59.25+00\n" +
		stamp + "FATAL:  recovery ended before configured recovery target was reached\n")
	var e TargetNotReachedError
	if !errors.As(err, &e) || !e.lastCommit.Equal(time.Date(2026, 12, 21, 14, 2, 59, 25e7, time.UTC)) {
		t.Errorf("a target after the last commit: %#v", err)
	}
}

func TestWithoutRecoverySettings(t *testing.T) {
	got := withoutRecoverySettings("# Recovery settings\nrestore_command = 'pgbackrest archive-get %f \"%p\"'\nrecovery_target_time = '2026-12-21'\nRecovery_Target_Action='promote'\narchive_mode = 'on'\nwork_mem = '8MB'\n")
	if want := "# Recovery settings\narchive_mode = 'on'\nwork_mem = '8MB'\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// An adopted database may have larger WAL segments than PostgreSQL's default settings allow.
func TestRecoveryHasRoomForTwoSegments(t *testing.T) {
	for _, c := range []struct {
		segmentMB        uint64
		wantMin, wantMax string // empty for PostgreSQL's default
	}{
		{16, "", ""},
		{32, "", ""},
		{64, "128MB", ""},
		{512, "1024MB", ""},
		{1024, "2048MB", "2048MB"},
	} {
		set := scratchSettings(pgdata.Control{SegmentSize: c.segmentMB << 20}, "", false)
		if gotMin, gotMax := set["min_wal_size"], set["max_wal_size"]; gotMin != c.wantMin || gotMax != c.wantMax {
			t.Errorf("segments of %d MB: the WAL sizes are %q and %q, want %q and %q", c.segmentMB, gotMin, gotMax, c.wantMin, c.wantMax)
		}
	}
}
