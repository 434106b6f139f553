package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/host/logs"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// logLine returns a line of the daemon's log.
func logLine(component, level, msg string) string {
	return fmt.Sprintf(`{"time":"2026-01-02T03:04:05.678Z","level":%q,"msg":%q,"component":%q}`+"\n", level, msg, component)
}

// A peer receives the backlog and live records. TestEndpoints covers access control.
func TestStreamMemberLogs(t *testing.T) {
	s := newTestServer(t)
	s.n.Paths = config.Paths{Log: t.TempDir()}
	backlog := logLine("pgha", "INFO", "one") + logLine("etcd", "WARN", "two") + logLine("gate", "INFO", "three")
	if err := os.WriteFile(s.n.Paths.DaemonLog(), []byte(backlog), 0o600); err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewTLSServer(http.HandlerFunc(s.serveLogs))
	defer srv.Close()
	addr := netip.MustParseAddrPort(srv.Listener.Addr().String())
	m := api.NewMembers("n1", []cluster.Member{{Name: "n2", Addr: addr.Addr(), Ports: cluster.Ports{API: addr.Port()}}}, srv.Client())

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var got []string
	err := m.Logs("n2")(ctx, logs.Query{Component: logs.Pgha, Lines: 9, Level: slog.LevelDebug, Follow: true}, logs.Sink{
		Record: func(r logs.Record) error {
			if got = append(got, r.Msg); r.Msg == "live" {
				cancel()
			}
			return nil
		},
		Past: func() error {
			got = append(got, "-")
			f, err := os.OpenFile(s.n.Paths.DaemonLog(), os.O_APPEND|os.O_WRONLY, 0)
			if err == nil {
				_, err = f.WriteString(logLine("pgha", "INFO", "live"))
				err = errors.Join(err, f.Close())
			}
			return err
		},
	})
	if ctx.Err() == nil {
		t.Fatalf("the log has ended: %v", err)
	}
	if diff := cmp.Diff([]string{"one", "three", "-", "live"}, got); diff != "" {
		t.Errorf("records (-want +got):\n%s", diff)
	}

	ignore := logs.Sink{Record: func(logs.Record) error { return nil }, Past: func() error { return nil }}
	for wantErr, q := range map[string]logs.Query{
		`no component "mysql"`:  {Component: "mysql"},
		"has not written a log": {Component: logs.Postgres, Lines: 1},
	} {
		if err := m.Logs("n2")(t.Context(), q, ignore); err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("error %v does not say %q", err, wantErr)
		}
	}
	if err := m.Logs("n9")(t.Context(), logs.Query{}, ignore); err == nil || !strings.Contains(err.Error(), `no node "n9"`) {
		t.Errorf("a log of nobody: %v", err)
	}
	srv.Close()
	if _, err := m.Get(t.Context(), "n2", api.PathLogs); err == nil || !strings.Contains(err.Error(), "pgha on n2") {
		t.Errorf("a stopped daemon: %v", err)
	}
}
