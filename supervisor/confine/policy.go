package confine

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
)

// Profile names the system calls that a program may use.
type Profile string

const (
	// Database is for Patroni and its descendants: PostgreSQL, Python and the operator's archive command. It denies system calls
	// that only administrators and debuggers need.
	Database Profile = "database"
	// Proxy allows only the system calls that HAProxy needs.
	Proxy Profile = "proxy"
)

// User is the identity that a program runs as.
type User struct {
	UID    uint32   `json:"uid"`
	GID    uint32   `json:"gid"`
	Groups []uint32 `json:"groups,omitempty"` // supplementary groups
}

// Policy describes a program's sandbox. Capabilities, new privileges and core dumps are always disabled.
type Policy struct {
	Profile Profile `json:"profile"`
	// User is the identity to run as; nil inherits this process's.
	User *User `json:"user,omitempty"`
	// Read and Write are the read-only and read-write directory trees, enforced if the kernel has Landlock. If both are empty,
	// only file permissions apply. Missing directories are ignored.
	Read  []string `json:"read,omitempty"`
	Write []string `json:"write,omitempty"`
	// IOUring allows io_uring in the Database profile. Its operations bypass the seccomp filter.
	IOUring bool `json:"io_uring,omitempty"`
	// Report makes the shim write its outcome to ReportFD, for the supervisor.
	Report bool `json:"report,omitempty"`
}

const (
	// shimName is the argv[0] that makes this binary act as the shim.
	shimName = "pgha-confine"
	// selfExe is the running binary, even if its file was replaced.
	selfExe = "/proc/self/exe"
	// ReportFD is the descriptor on which the shim reports its outcome.
	ReportFD = 3
	// FailedExit is the exit status of a program that could not be confined.
	FailedExit = 126
)

// Start returns the program and full argv that run path with args under p.
func (p Policy) Start(path string, args []string) (program string, argv []string, err error) {
	if _, ok := filters[p.Profile]; !ok {
		return "", nil, fmt.Errorf("there is no profile %q", p.Profile)
	}
	text, err := json.Marshal(p)
	if err != nil {
		return "", nil, fmt.Errorf("encode policy: %w", err)
	}
	return selfExe, append([]string{shimName, string(text), path}, args...), nil
}

// Command is like exec.CommandContext but confines the program. If that fails, the process prints the error to standard error and
// exits with FailedExit.
func (p Policy) Command(ctx context.Context, path string, args ...string) *exec.Cmd {
	program, argv, err := p.Start(path, args)
	if err != nil {
		return &exec.Cmd{Path: path, Err: fmt.Errorf("confine %s: %w", path, err)}
	}
	cmd := exec.CommandContext(ctx, program)
	cmd.Args = argv
	return cmd
}
