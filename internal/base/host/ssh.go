package host

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// SSHConnection returns the current SSH session as "client port server port", or "". It also searches ancestor processes, because
// sudo removes the variable.
func SSHConnection() string {
	if s := os.Getenv("SSH_CONNECTION"); s != "" {
		return s
	}
	for pid := os.Getppid(); pid > 1; {
		dir := filepath.Join("/proc", strconv.Itoa(pid))
		env, err := os.ReadFile(filepath.Join(dir, "environ"))
		if err != nil {
			return ""
		}
		for entry := range bytes.SplitSeq(env, []byte{0}) {
			if v, ok := bytes.CutPrefix(entry, []byte("SSH_CONNECTION=")); ok && len(v) > 0 {
				return string(v)
			}
		}
		stat, err := os.ReadFile(filepath.Join(dir, "stat"))
		if err != nil {
			return ""
		}
		// The name in parentheses may contain any character. The parent PID is the second field after it.
		f := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if len(f) < 2 {
			return ""
		}
		if pid, err = strconv.Atoi(f[1]); err != nil {
			return ""
		}
	}
	return ""
}
