//go:build integration || full

package postgres

import (
	"slices"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestPendingSettingsIncludeRemovedParameters(t *testing.T) {
	s := newServer(t, "archive_mode = on", "recovery_target_timeline = current", "max_files_per_process = 500")
	s.ctl(t, "start")
	s.exec(t, "ALTER SYSTEM RESET archive_mode")
	s.exec(t, "ALTER SYSTEM RESET recovery_target_timeline")
	s.exec(t, "ALTER SYSTEM SET max_files_per_process = 600")
	conn, _ := s.session(t)
	s.ctl(t, "reload")
	var got []PendingSetting
	wait.Until(t, "the reload", func() bool {
		var err error
		got, err = ReadPendingSettings(t.Context(), conn)
		must.Succeed(t, err)
		return len(got) > 0
	})
	want := []PendingSetting{{"archive_mode", "on", "off"}, {"max_files_per_process", "500", "600"}}
	if !slices.Equal(got, want) {
		t.Errorf("pending: %v, want %v", got, want)
	}
}
