package pgbackrest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
)

// Timeline 2 forks from 1 in segment 5 after a PITR, 3 continues 2, and 4 forks from the end of 1.
func TestTimelinePath(t *testing.T) {
	const size = wal.DefaultSegmentSize
	a := Archive{Forks: map[uint32]wal.Fork{
		2: {Parent: 1, LSN: 5*size + 100}, 3: {Parent: 2, LSN: 7 * size}, 4: {Parent: 1, LSN: 20 * size},
	}}
	at := func(timeline, file uint32) wal.Segment { return wal.Segment{Timeline: timeline, File: file} }
	backup := func(label string, timeline, file uint32, end uint64) Backup {
		return Backup{Label: label, From: at(timeline, file), To: at(timeline, file), StopLSN: end}
	}
	all := []Backup{backup("first", 1, 2, 2*size+50), backup("undone", 1, 5, 5*size+200),
		backup("second", 2, 6, 6*size+50), backup("last", 4, 21, 21*size+50)}
	if got := a.NewestTimeline(all); got != 4 {
		t.Errorf("the newest timeline is %d", got)
	}
	gaps := []Gap{{First: at(1, 3), Last: at(1, 3)}, {First: at(1, 8), Last: at(1, 9)}, {First: at(2, 6), Last: at(2, 6)}}
	for _, tc := range []struct {
		timeline      uint32
		backups, gaps string
	}{
		{1, "first undone", "000000010000000000000003 000000010000000000000008"},
		{2, "first second", "000000010000000000000003 000000020000000000000006"},
		{3, "first second", "000000010000000000000003 000000020000000000000006"},
		{4, "first undone last", "000000010000000000000003 000000010000000000000008"},
		// its history is missing
		{9, "first undone second last", "000000010000000000000003 000000010000000000000008 000000020000000000000006"},
	} {
		p := a.PathTo(tc.timeline)
		var labels, missing []string
		for _, b := range p.Backups(all) {
			labels = append(labels, b.Label)
		}
		for _, g := range p.Gaps(gaps, size) {
			missing = append(missing, g.First.String())
		}
		if got := strings.Join(labels, " "); got != tc.backups {
			t.Errorf("to timeline %d lead the backups %s, want %s", tc.timeline, got, tc.backups)
		}
		if got := strings.Join(missing, " "); got != tc.gaps {
			t.Errorf("on the way to timeline %d is missing %s, want %s", tc.timeline, got, tc.gaps)
		}
	}
}

// The command must report the end of the WAL only at its real end.
func TestRetryingRestoreCommand(t *testing.T) {
	for _, tc := range []struct {
		name, source, all string // exit status of each attempt
		want              int
	}{
		{"it is there", "0", "", 0},
		{"there is no more", "1", "1", 1},
		{"another repository has more", "1", "0", 0},
		{"another one fails at the end", "1", "103", 1},
		{"the repository fails for a moment", "103 55 0", "103 55", 0},
		{"the own one fails, and another lacks it", "103 0", "1", 0},
		{"the own one fails, and another has it", "103", "0", 0},
		{"it fails before it says that there is no more", "103 1", "103 1", 1},
		{"it fails", "103 103 103 0", "1 1 1 0", 255},
		{"pgBackRest is gone", "127 127 127", "127 127 127", 255},
	} {
		dir := t.TempDir()
		fakeCommand := func(name, statuses string) string {
			script := filepath.Join(dir, name)
			must.Succeed(t, os.WriteFile(script, []byte("echo >>$0.tries; set -- "+statuses+"; shift $(($(wc -l <$0.tries) - 1)); exit $1"), 0o600))
			return "sh " + script
		}
		cmd := exec.Command("/bin/sh", "-c", retryingRestoreCommand(fakeCommand("own", tc.source), fakeCommand("all", tc.all), "0 0"))
		_ = cmd.Run() // the exit status is checked below
		if got := cmd.ProcessState.ExitCode(); got != tc.want {
			t.Errorf("%s: status %d, want %d", tc.name, got, tc.want)
		}
	}
}
