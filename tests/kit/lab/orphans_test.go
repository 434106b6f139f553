package lab

import (
	"fmt"
	"io/fs"
	"testing"
)

func TestIsOrphaned(t *testing.T) {
	const ns = "pid:[1]"
	start := func(pid int) (string, error) {
		switch pid {
		case 10:
			return "555", nil
		case 11:
			return "", fs.ErrPermission
		}
		return "", fmt.Errorf("read: %w", fs.ErrNotExist)
	}
	for environ, want := range map[string]bool{
		"":                                   false,
		"HOME=/\x00PATH=/bin":                false,
		ownerEnv + "=10:555:" + ns:           false, // alive
		ownerEnv + "=10:444:" + ns:           true,  // PID reused
		ownerEnv + "=12:555:" + ns:           true,  // dead
		"A=b\x00" + ownerEnv + "=12:1:" + ns: true,
		ownerEnv + "=11:555:" + ns:           false, // unknown
		ownerEnv + "=12:555:pid:[2]":         false, // other PID namespace
		ownerEnv + "=x:555:" + ns:            false,
		ownerEnv + "=12":                     false,
	} {
		if got := isOrphaned(environ, ns, start); got != want {
			t.Errorf("orphaned(%q) = %v, want %v", environ, got, want)
		}
	}
}
