package fsx

import (
	"fmt"
	"os"
	"testing"
)

// The link to a deleted directory has a text that names no file, like a link into another mount namespace.
func TestOpenDirThroughProcfs(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if err := os.Remove(dir.Name()); err != nil {
		t.Fatal(err)
	}
	again, err := OpenDir(fmt.Sprintf("/proc/self/fd/%d", dir.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	again.Close()
}
