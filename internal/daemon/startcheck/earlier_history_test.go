package startcheck

import (
	"os"
	"path/filepath"
	"testing"

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
)

func TestCompleteHistory(t *testing.T) {
	const first, second, third = "1\t0/3000000\tpromotion\n", "2\t0/5000000\tpromotion\n", "4\t0/7000000\tpromotion\n"
	dir := t.TempDir()
	path := func(timeline uint32) string { return filepath.Join(dir, wal.HistoryName(timeline)) }
	must.Succeed(t, os.WriteFile(path(6), []byte("# lost\n"), 0o600))
	if err := completeHistory(dir, 6, os.Getuid(), os.Getgid()); err == nil || !isMissing(path(2)) {
		t.Errorf("files were derived from a lost history: %v", err)
	}
	must.Succeed(t, os.WriteFile(path(6), []byte(first+"\n"+second+"\n"+third), 0o600))
	must.Succeed(t, os.WriteFile(path(5), []byte(first), 0o600))
	must.Succeed(t, completeHistory(dir, 6, os.Getuid(), os.Getgid()))
	for timeline, want := range map[uint32]string{2: first, 3: wal.HistoryPlaceholder, 4: first + second, 5: first} {
		if got, err := os.ReadFile(path(timeline)); string(got) != want {
			t.Errorf("timeline %d: got %q (%v), want %q", timeline, got, err, want)
		}
	}
}
