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
	// Database is for Patroni and all that it starts: PostgreSQL, Python, and
	// whatever an operator's archive command runs. It leaves out what belongs to
	// administrators and debuggers alone.
	Database Profile = "database"
	// Proxy is for HAProxy. It has what HAProxy needs, and nothing else.
	Proxy Profile = "proxy"
)

// User is whom a program runs as.
type User struct {
	UID    uint32   `json:"uid"`
	GID    uint32   `json:"gid"`
	Groups []uint32 `json:"groups,omitempty"` // supplementary ones
}

// Policy says what is taken from a program before it is executed. Capabilities,
// the way to new privileges and core dumps always are.
type Policy struct {
	Profile Profile `json:"profile"`
	// User is whom it runs as; nil stays what this process is.
	User *User `json:"user,omitempty"`
	// Read and Write are the directories that it may use below, where the kernel
	// has landlock. Those of Write it may read too. Without any, files are left to
	// their permissions. Ones that do not exist are left out.
	Read  []string `json:"read,omitempty"`
	Write []string `json:"write,omitempty"`
	// IOUring leaves io_uring to the Database profile. What is done through it
	// passes the filter by.
	IOUring bool `json:"io_uring,omitempty"`
	// Report has the outcome told on file descriptor 3, for the supervisor.
	Report bool `json:"report,omitempty"`
}

const (
	// shimName is the name under which this program prepares another.
	shimName = "pgha-confine"
	// image is this program, also when its file was replaced.
	image = "/proc/self/exe"
	// ReportFD is where the outcome is told.
	ReportFD = 3
	// FailedExit is the exit status of a program that could not be confined.
	FailedExit = 126
)

// Start returns the program and the whole argument vector that execute path with
// args, confined as p says.
func (p Policy) Start(path string, args []string) (program string, argv []string, err error) {
	if _, ok := filters[p.Profile]; !ok {
		return "", nil, fmt.Errorf("there is no profile %q", p.Profile)
	}
	text, err := json.Marshal(p)
	if err != nil {
		return "", nil, fmt.Errorf("encode policy: %w", err)
	}
	return image, append([]string{shimName, string(text), path}, args...), nil
}

// Command is exec.CommandContext for a program that is confined. That it could
// not be is told on its standard error, and by the status FailedExit.
func (p Policy) Command(ctx context.Context, path string, args ...string) *exec.Cmd {
	program, argv, err := p.Start(path, args)
	if err != nil {
		return &exec.Cmd{Path: path, Err: fmt.Errorf("confine %s: %w", path, err)}
	}
	cmd := exec.CommandContext(ctx, program)
	cmd.Args = argv
	return cmd
}
