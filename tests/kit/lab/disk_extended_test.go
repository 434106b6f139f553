//go:build full && extended

package lab

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestXFSDisks(t *testing.T) {
	t.Setenv(FileSystemEnv, "xfs")
	checkPowerCut(t)
	checkFailedDisks(t, (*Host).FailDisk, unix.EIO)
}
