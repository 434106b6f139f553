package logs

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/google/go-cmp/cmp"
)

func TestJournal(t *testing.T) {
	var message string
	var level journal.Priority
	var fields map[string]string
	var sendErr error
	var fallback bytes.Buffer
	j := NewJournal(slog.LevelInfo, slog.NewTextHandler(&fallback, nil))
	j.send = func(m string, p journal.Priority, f map[string]string) error {
		message, level, fields = m, p, f
		return sendErr
	}
	log := slog.New(j)
	log.Debug("not wanted")
	if message != "" {
		t.Errorf("debug was sent: %s", message)
	}
	log.With("component", "gate").WithGroup("took").Warn("slow", "disk_ms", 7, slog.Group("", "why", "it is full"), "err", errors.New("x"))
	want := map[string]string{"SYSLOG_IDENTIFIER": "pgha", "PGHA_COMPONENT": "gate",
		"PGHA_TOOK_DISK_MS": "7", "PGHA_TOOK_WHY": "it is full", "PGHA_TOOK_ERR": "x"}
	if diff := cmp.Diff(want, fields); diff != "" {
		t.Errorf("fields (-want +got):\n%s", diff)
	}
	if want := `gate: slow took.disk_ms=7 took.err=x took.why="it is full"`; message != want || level != journal.PriWarning {
		t.Errorf("message %v %q, want %q", level, message, want)
	}
	if fallback.Len() > 0 {
		t.Errorf("told twice: %s", fallback.String())
	}
	sendErr = errors.New("no journal")
	log.Error("lost", "a", 1)
	if !strings.Contains(fallback.String(), "msg=lost a=1") {
		t.Errorf("what the journal refuses is lost: %q", fallback.String())
	}
}

func TestHungJournalDoesNotBlock(t *testing.T) {
	stuck, sent := make(chan struct{}), make(chan string, 9)
	send := withSendTimeout(func(message string, _ journal.Priority, _ map[string]string) error {
		<-stuck
		sent <- message
		return nil
	})
	for _, message := range []string{"first", "dropped", "dropped"} {
		if err := send(message, journal.PriInfo, nil); err != nil {
			t.Error(err)
		}
	}
	close(stuck)
	if got := <-sent; got != "first" {
		t.Errorf("the journal got %q", got)
	}
	for len(sent) == 0 { // until the sender notices the recovery
		if err := send("last", journal.PriInfo, nil); err != nil {
			t.Error(err)
		}
	}
	if got := <-sent; got != "last" {
		t.Errorf("then it got %q", got)
	}
}
