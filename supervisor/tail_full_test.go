//go:build full

package supervisor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/wait"
)

// canCollapse reports whether dir's file system supports FALLOC_FL_COLLAPSE_RANGE.
func canCollapse(t *testing.T, dir string) bool {
	t.Helper()
	f, err := os.CreateTemp(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	var sfs unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &sfs); err != nil {
		t.Fatal(err)
	}
	write(t, f, strings.Repeat("x", int(sfs.Bsize)+1))
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_COLLAPSE_RANGE, 0, sfs.Bsize) == nil
}

// With collapse support, a writer that never pauses loses no line. Without it, the test pauses the writer during truncation.
// Either way the files together must hold all output.
func TestRotationLosesNothing(t *testing.T) {
	const lines = 60_000
	for _, collapse := range []bool{true, false} {
		t.Run(fmt.Sprintf("collapse %v", collapse), func(t *testing.T) {
			s := testSpec(t, "")
			s.LogMax, s.LogKeep = minLogMax, 1000
			tl, out, logs := testTail(t, s)
			tl.collapse = collapse
			concurrent := collapse && canCollapse(t, filepath.Dir(s.LogFile))
			var pause sync.Mutex
			written := make(chan error, 1)
			go func() {
				var err error
				for i := 0; i < lines && err == nil; i++ {
					if !concurrent {
						pause.Lock()
					}
					_, err = fmt.Fprintf(out, "line %d of the output, with some more text to it\n", i)
					if !concurrent {
						pause.Unlock()
					}
				}
				written <- err
			}()
			poll := func() {
				pause.Lock()
				defer pause.Unlock()
				tl.poll(false)
			}
			for done := false; !done; {
				select {
				case err := <-written:
					if err != nil {
						t.Fatal(err)
					}
					done = true
				default:
				}
				poll()
			}
			wait.Until(t, "the last line", func() bool { poll(); return len(logs.output()) >= lines })
			got := logs.output()
			if len(got) != lines {
				t.Errorf("%d lines, want %d", len(got), lines)
			}
			for i, l := range got {
				if l != fmt.Sprintf("line %d of the output, with some more text to it", i) {
					t.Fatalf("line %d is %q", i, l)
				}
			}
			checkFiles(t, s, strings.Join(got, "\n")+"\n")
			if tl.collapse != concurrent {
				t.Errorf("cutting off the start: %v, want %v", tl.collapse, concurrent)
			}
		})
	}
}

// checkFiles compares the rotated files and the current one with text.
func checkFiles(t *testing.T, s Spec, text string) {
	t.Helper()
	var all strings.Builder
	n := 0
	for i := s.LogKeep; i >= 0; i-- {
		name := s.LogFile
		if i > 0 {
			name = fmt.Sprintf("%s.%d", s.LogFile, i)
		}
		data, err := os.ReadFile(name)
		if err != nil {
			continue
		}
		n++
		all.Write(data)
	}
	if n < 4 {
		t.Errorf("only %d files: too few rotations to prove anything", n)
	}
	if all.String() != text {
		t.Errorf("the files hold %d bytes that are not the %d bytes written", all.Len(), len(text))
	}
}
