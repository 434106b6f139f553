package major

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"

	"pgha/internal/ops"
	"pgha/supervisor"
)

// fakePostgres records commands instead of running them.
type fakePostgres struct {
	ops.LocalPostgres
	user     supervisor.User
	commands []string
}

func (f *fakePostgres) DatabaseUser() supervisor.User { return f.user }

func (f *fakePostgres) DatabaseCommand(ctx context.Context, path string, args ...string) *exec.Cmd {
	f.commands = append(f.commands, filepath.Base(path)+" "+strings.Join(args, " "))
	return exec.CommandContext(ctx, "true")
}
