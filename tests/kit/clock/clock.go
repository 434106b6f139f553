// Package clock gives a group of processes a wall clock that a test can step. Linux's time namespaces cannot do that.
//
// A preloaded library shifts the clock of dynamically linked programs, and package shifted that of Go programs. The kernel keeps the
// machine's time, so the times of files and the gate's deadline do not follow.
package clock

import (
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// The files of a clock.
const (
	// HostDir is where a test host sees its clock's directory.
	HostDir = "/etc/test-clock"
	// OffsetFile holds the offset in seconds, as a native int64.
	OffsetFile = "offset"
	// LibraryFile is the library to preload.
	LibraryFile = "clock.so"
)

//go:embed testdata/preload.c
var librarySource string

// Clock is a wall clock that starts with the machine's time.
type Clock struct{ dir string }

// New creates a clock in dir, which the users of its processes must be able to enter.
func New(dir string) (*Clock, error) { return create(dir, dir) }

// NewForHost creates a clock for processes that see dir as HostDir.
func NewForHost(dir string) (*Clock, error) { return create(dir, HostDir) }

func create(dir, seenAs string) (*Clock, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	define := fmt.Sprintf("-DOFFSET_FILE=%q", filepath.Join(seenAs, OffsetFile))
	compile := exec.Command("gcc", "-shared", "-fPIC", "-O1", define, "-o", filepath.Join(dir, LibraryFile), "-x", "c", "-")
	compile.Stdin = strings.NewReader(librarySource)
	if out, err := compile.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("compile the clock's library: %w: %s", err, out)
	}
	c := &Clock{dir}
	return c, c.Set(0)
}

// Env returns the variables that make a dynamically linked program and its children use the clock.
func (c *Clock) Env() []string { return []string{"LD_PRELOAD=" + filepath.Join(c.dir, LibraryFile)} }

// Set puts the clock ahead of the machine's by offset, in whole seconds. Running processes see the step at once.
func (c *Clock) Set(offset time.Duration) error {
	// The processes have mapped the file, so it must be neither replaced nor truncated.
	file, err := os.OpenFile(filepath.Join(c.dir, OffsetFile), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	err = binary.Write(file, binary.NativeEndian, int64(offset/time.Second))
	return errors.Join(err, file.Close())
}
