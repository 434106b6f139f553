package supervisor

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// testTail returns a tail without its goroutine, and its file opened for writing.
func testTail(t *testing.T, s Spec) (*tail, *os.File, *logCapture) {
	t.Helper()
	s, err := s.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(s.RunDir, 0o755); err != nil {
		t.Fatal(err)
	}
	out, err := openOutput(s)
	if err != nil {
		t.Fatal(err)
	}
	logs := &logCapture{}
	tl := &tail{spec: s, log: slog.New(logs), collapse: true}
	tl.poll(false)
	t.Cleanup(func() { tl.close(); _ = out.Close() })
	return tl, out, logs
}

func write(t *testing.T, w io.Writer, text string) {
	t.Helper()
	if _, err := io.WriteString(w, text); err != nil {
		t.Fatal(err)
	}
}

func TestRotationHonorsLogKeep(t *testing.T) {
	s := testSpec(t, "")
	s.LogMax, s.LogKeep = minLogMax, 2
	tl, out, _ := testTail(t, s)
	for range 5 {
		write(t, out, strings.Repeat(strings.Repeat("x", 1023)+"\n", 70))
		tl.poll(false)
	}
	files, err := filepath.Glob(s.LogFile + "*")
	if d := cmp.Diff([]string{s.LogFile, s.LogFile + ".1", s.LogFile + ".2"}, files); d != "" || err != nil {
		t.Errorf("files (-want +got):\n%s %v", d, err)
	}
	if st, err := os.Stat(s.LogFile); err != nil || st.Size() >= s.LogMax {
		t.Errorf("size of the log file %d, %v", st.Size(), err)
	}
}

func TestTailResumesAtSavedOffset(t *testing.T) {
	s := testSpec(t, "")
	tl, out, logs := testTail(t, s)
	write(t, out, "one\ntwo\nhal")
	tl.poll(false)
	tl.close()
	write(t, out, "f\nfour\n")
	next, _, nextLogs := testTail(t, s)
	next.poll(false)
	if d := cmp.Diff([]string{"one", "two"}, logs.output()); d != "" {
		t.Errorf("first (-want +got):\n%s", d)
	}
	if d := cmp.Diff([]string{"half", "four"}, nextLogs.output()); d != "" {
		t.Errorf("next (-want +got):\n%s", d)
	}
	if d := cmp.Diff([]string{"one", "two", "half", "four"}, next.recentLines()); d != "" {
		t.Errorf("last lines (-want +got):\n%s", d)
	}
}

func TestTailStartsAtTheEndOfAnUnknownFile(t *testing.T) {
	s := testSpec(t, "")
	if err := os.MkdirAll(filepath.Dir(s.LogFile), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(s.LogFile, []byte("of last year\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	tl, out, logs := testTail(t, s)
	write(t, out, "of today\n")
	tl.poll(false)
	if d := cmp.Diff([]string{"of today"}, logs.output()); d != "" {
		t.Errorf("lines (-want +got):\n%s", d)
	}
}

func TestTailFollowsTruncationAndReplacement(t *testing.T) {
	s := testSpec(t, "")
	tl, out, logs := testTail(t, s)
	write(t, out, "a long line before it is truncated\n")
	tl.poll(false)
	if err := out.Truncate(0); err != nil {
		t.Fatal(err)
	}
	write(t, out, "short\n")
	tl.poll(false)
	if err := os.Rename(s.LogFile, s.LogFile+".moved"); err != nil {
		t.Fatal(err)
	}
	tl.poll(false)
	write(t, out, "to the moved file\n")
	if err := os.WriteFile(s.LogFile, []byte("in the new one\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	tl.poll(false)
	want := []string{"a long line before it is truncated", "short", "to the moved file", "in the new one"}
	if d := cmp.Diff(want, logs.output()); d != "" {
		t.Errorf("lines (-want +got):\n%s", d)
	}
}

func TestTailSplitsAndCleansLines(t *testing.T) {
	s := testSpec(t, "")
	tl, out, logs := testTail(t, s)
	write(t, out, "\n\r\ncr\r\n\xff\n"+strings.Repeat("x", maxLine+10)+"\nlast")
	tl.poll(false)
	tl.poll(true)
	want := []string{"cr", "\uFFFD", strings.Repeat("x", maxLine), strings.Repeat("x", 10), "last"}
	if d := cmp.Diff(want, logs.output()); d != "" {
		t.Errorf("lines (-want +got):\n%s", d)
	}
	for i := range 3 * maxRecentLines {
		write(t, out, fmt.Sprintln(i))
	}
	tl.poll(false)
	if l := tl.recentLines(); len(l) != maxRecentLines || l[maxRecentLines-1] != fmt.Sprint(3*maxRecentLines-1) {
		t.Errorf("last lines %q", l)
	}
}

// Write access to the log directory must not allow redirecting output to another file.
func TestOpenOutputRejectsSymlink(t *testing.T) {
	s := testSpec(t, "")
	target := filepath.Join(t.TempDir(), "shadow")
	if err := os.MkdirAll(filepath.Dir(s.LogFile), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(target, s.LogFile); err != nil {
		t.Fatal(err)
	}
	if f, err := openOutput(s); err == nil {
		_ = f.Close()
		t.Error("a symbolic link was followed")
	}
	if _, err := os.Stat(target); err == nil {
		t.Error("its target was made")
	}
}
