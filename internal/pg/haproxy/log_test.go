package haproxy

import (
	"log/slog"
	"testing"
)

func TestParseLogLine(t *testing.T) {
	for _, tc := range []struct {
		line  string
		level slog.Level
		msg   string
	}{
		{`[NOTICE]   (29) : haproxy version is 2.6.12-1+deb12u4`, slog.LevelDebug, "haproxy version is 2.6.12-1+deb12u4"},
		{`[NOTICE]   (29) : Reloading HAProxy`, slog.LevelInfo, "Reloading HAProxy"},
		{`[WARNING]  (36) : Server be_ro/n2 is UP, reason: Layer7 check passed`, slog.LevelInfo,
			"Server be_ro/n2 is UP, reason: Layer7 check passed"},
		{`Server be_ro/n2 is UP, reason: Layer7 check passed`, slog.LevelDebug, "Server be_ro/n2 is UP, reason: Layer7 check passed"},
		{`[ALERT]    (36) : backend 'be_rw' has no server available!`, slog.LevelWarn, "backend 'be_rw' has no server available!"},
		{`backend be_rw has no server available!`, slog.LevelDebug, "backend be_rw has no server available!"},
		{`[WARNING]  (36) : Proxy fe_rw stopped (cumulated conns: FE: 0, BE: 0).`, slog.LevelDebug,
			"Proxy fe_rw stopped (cumulated conns: FE: 0, BE: 0)."},
		{`[WARNING]  (29) : Former worker (36) exited with code 0 (Exit)`, slog.LevelDebug, "Former worker (36) exited with code 0 (Exit)"},
		{`[WARNING]  (29) : Former worker (36) exited with code 139 (Segmentation fault)`, slog.LevelWarn,
			"Former worker (36) exited with code 139 (Segmentation fault)"},
		{`[WARNING]  (29) : config : config: Can't open global server state file '/x': No such file or directory`, slog.LevelDebug,
			"config : config: Can't open global server state file '/x': No such file or directory"},
		{`[WARNING]  (29) : config : missing timeouts for proxy 'x'.`, slog.LevelWarn, "config : missing timeouts for proxy 'x'."},
		{`[ALERT]    (29) : Binding [/etc/haproxy.cfg:3] for frontend fe_rw: cannot bind socket`, slog.LevelError,
			"Binding [/etc/haproxy.cfg:3] for frontend fe_rw: cannot bind socket"},
		{`10.0.0.1:48056 [17/Dec/2026:15:00:20.080] fe_rw be_rw/n1 1/0/6580 31421 SD 1/1/0/0/0 0/0`, slog.LevelInfo,
			"10.0.0.1:48056 [17/Dec/2026:15:00:20.080] fe_rw be_rw/n1 1/0/6580 31421 SD 1/1/0/0/0 0/0"},
	} {
		if l, m := ParseLogLine(tc.line); l != tc.level || m != tc.msg {
			t.Errorf("%q gave %v %q, want %v %q", tc.line, l, m, tc.level, tc.msg)
		}
	}
}
