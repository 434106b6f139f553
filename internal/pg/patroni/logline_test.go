package patroni

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseLogLine(t *testing.T) {
	for _, tc := range []struct {
		line  string
		level slog.Level
		msg   string
	}{
		{"2026-11-23 09:00:00,123 INFO: no action. I am (n1), the leader with the lock", slog.LevelDebug,
			"no action. I am (n1), the leader with the lock"},
		{"2026-11-23 09:00:00,123 INFO: promoted self to leader by acquiring session lock", slog.LevelInfo,
			"promoted self to leader by acquiring session lock"},
		{"creating configuration files ... ok ", slog.LevelDebug, "creating configuration files ... ok"},
		{"pg_basebackup: error: connection to server failed", slog.LevelError, "pg_basebackup: error: connection to server failed"},
		{"2026-11-23 09:00:00.123 UTC [99] LOG:  redirecting log output to logging collector process", slog.LevelDebug,
			"2026-11-23 09:00:00.123 UTC [99] LOG:  redirecting log output to logging collector process"},
		{"2026-11-23 09:00:00.123 UTC [99] FATAL:  could not create lock file", slog.LevelError,
			"2026-11-23 09:00:00.123 UTC [99] FATAL:  could not create lock file"},
		{"2026-11-23 09:00:00,123 WARNING: Postgresql is not running.", slog.LevelWarn, "Postgresql is not running."},
		{"2026-11-23 09:00:00,123 ERROR: get_postgresql_status", slog.LevelError, "get_postgresql_status"},
		{"2026-11-23 09:00:00,123 CRITICAL: system ID mismatch", slog.LevelError, "system ID mismatch"},
		{"/run/pgha/postgres:5442 - no response", slog.LevelDebug, "/run/pgha/postgres:5442 - no response"},
	} {
		if l, m := ParseLogLine(tc.line); l != tc.level || m != tc.msg {
			t.Errorf("%q gave %v %q, want %v %q", tc.line, l, m, tc.level, tc.msg)
		}
	}
}

// patroniLog is sample output with tracebacks.
const patroniLog = `2026-11-23 15:24:36,891 INFO: Lock owner: n1; I am n1
/run/pgha/postgres:5442 - no response
2026-11-23 15:24:36,891 WARNING: Exception happened during processing of request from 10.123.0.12:57052
2026-11-23 15:24:36,891 WARNING: Traceback (most recent call last):
  File "/usr/lib/python3.11/ssl.py", line 1243, in send
    return self._sslobj.write(data)
           ^^^^^^^^^^^^^^^^^^^^^^^^
ssl.SSLEOFError: EOF occurred in violation of protocol (_ssl.c:2393)
2026-11-23 15:24:36,891 ERROR: get_postgresql_status
Traceback (most recent call last):
  File "/usr/lib/python3/dist-packages/patroni/api.py", line 744, in query
    with self.patroni.postgresql.connection().cursor() as cursor:
psycopg2.OperationalError: connection to server on socket "/run/pgha/postgres/.s.PGSQL.5442" failed: No such file or directory
	Is the server running locally and accepting connections on that socket?
During handling of the above exception, another exception occurred:
Traceback (most recent call last):
  File "/usr/lib/python3/dist-packages/patroni/api.py", line 750, in query
    raise PostgresConnectionException('connection problems')
patroni.exceptions.PostgresConnectionException: 'connection problems'
/run/pgha/postgres:5442 - rejecting connections
2026-11-23 15:24:37,891 ERROR: failed to connect
Traceback (most recent call last):
  File "/usr/lib/python3/dist-packages/patroni/api.py", line 744, in query
psycopg2.OperationalError: failed: No such file or directory
	Is the server running locally and accepting connections on that socket?
/run/pgha/postgres:5442 - rejecting connections
Traceback (most recent call last):
  File "/usr/bin/patroni", line 8, in <module>
    sys.exit(main())
KeyError: 'x'
Exception in thread Thread-66 (process_request_thread):
Traceback (most recent call last):
  File "/usr/lib/python3.11/ssl.py", line 1379, in do_handshake
ssl.SSLZeroReturnError: TLS/SSL connection has been closed (EOF) (_ssl.c:992)
Exception in thread Thread-67 (process_request_thread):
Traceback (most recent call last):
  File "/usr/lib/python3.11/ssl.py", line 1379, in do_handshake
MemoryError
2026-11-23 15:24:38,891 INFO: the end`

func TestParseLogTracebacks(t *testing.T) {
	var record, got []string
	flush := func() {
		if len(record) > 0 {
			level, msg := ParseLogLine(strings.Join(record, "\n"))
			got = append(got, level.String()+" "+msg)
		}
		record = nil
	}
	for _, line := range strings.Split(patroniLog, "\n") {
		if len(record) == 0 || !IsLogContinuation(record, line) {
			flush()
		}
		record = append(record, line)
	}
	flush()
	want := []string{
		"DEBUG Lock owner: n1; I am n1",
		"DEBUG /run/pgha/postgres:5442 - no response",
		"DEBUG Exception happened during processing of request from 10.123.0.12:57052",
		"DEBUG ssl.SSLEOFError: EOF occurred in violation of protocol (_ssl.c:2393)",
		`ERROR get_postgresql_status: psycopg2.OperationalError: connection to server on socket "/run/pgha/postgres/.s.PGSQL.5442" failed: ` +
			"No such file or directory Is the server running locally and accepting connections on that socket?; " +
			"patroni.exceptions.PostgresConnectionException: 'connection problems'",
		"DEBUG /run/pgha/postgres:5442 - rejecting connections",
		"ERROR failed to connect: psycopg2.OperationalError: failed: No such file or directory",
		"DEBUG /run/pgha/postgres:5442 - rejecting connections",
		"ERROR KeyError: 'x'",
		"DEBUG Exception in thread Thread-66 (process_request_thread): ssl.SSLZeroReturnError: TLS/SSL connection has been closed (EOF) (_ssl.c:992)",
		"ERROR Exception in thread Thread-67 (process_request_thread): MemoryError",
		"INFO the end",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("records (-want +got):\n%s", diff)
	}
}
