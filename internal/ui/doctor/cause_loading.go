package doctor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

const (
	// loadTimeout limits all trials together. They take a tenth of a second on an idle host.
	loadTimeout = 3 * time.Second
	// loaderFailed is the exit status of the dynamic linker.
	loaderFailed = 127
)

// localLibrary matches a library outside the distribution's directories in the dynamic linker's trace.
var localLibrary = regexp.MustCompile(`(?m)trying file=(/usr/local/[\w./+-]+)$`)

// loadTrial is a run of a program that only prints its version.
type loadTrial struct{ user, path, argument string }

func loadTrials(cfg config.File) (trials []loadTrial) {
	if strings.HasPrefix(cfg.Postgres.BinDir, "/usr/lib/postgresql/") { // another build may need its own environment
		for _, program := range []string{"postgres", "pg_ctl", "pg_controldata", "pg_rewind", "pg_isready", "pg_basebackup"} {
			trials = append(trials, loadTrial{patroni.OSUser, filepath.Join(cfg.Postgres.BinDir, program), "--version"})
		}
	}
	if python, err := filepath.EvalSymlinks("/usr/bin/python3"); err == nil {
		trials = append(trials, loadTrial{patroni.OSUser, python, "--version"})
	}
	return append(trials, loadTrial{"haproxy", "/usr/sbin/haproxy", "-v"}, loadTrial{patroni.OSUser, pgbackrest.Program, "version"})
}

// tryLoading finds the first program that cannot be loaded. It adds the fault if a package is damaged, and otherwise returns it.
func (p *Programs) tryLoading(ctx context.Context, cfg config.File) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	for _, trial := range loadTrials(cfg) {
		if os.Geteuid() != 0 || isScriptOrAbsent(trial.path) {
			continue
		}
		_, err := trial.run(ctx)
		if err == nil {
			continue
		}
		trace, _ := trial.run(ctx, "LD_DEBUG=libs") // a library that crashes the linker has no message
		if name, fault := findNamedDamage("/", trial.path+"\n"+trace, trial.path); name != "" {
			p.addFault(name, fault)
			return nil
		}
		return withHidingLibrary(fmt.Errorf("%s cannot run: %w", trial.path, err), trace)
	}
	return nil
}

func isScriptOrAbsent(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return true
	}
	defer func() { _ = file.Close() }()
	start := make([]byte, 2)
	_, _ = file.Read(start) // the trial reports an unreadable file
	return string(start) == "#!"
}

// run returns an error only if the program could not be loaded. An overloaded host causes other errors.
func (t loadTrial) run(ctx context.Context, env ...string) (stderr string, err error) {
	user, exists := lookupUser(t.user)
	if !exists {
		return "", nil
	}
	out, err := run.Capture(run.Isolated(ctx, &user, env, t.path, t.argument))
	isUnloadable := errors.Is(err, syscall.ENOEXEC) || errors.Is(err, syscall.EACCES)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		status, _ := exit.Sys().(syscall.WaitStatus)
		isUnloadable = exit.ExitCode() == loaderFailed || strings.Contains(out.Stderr, "not found (required by") ||
			slices.Contains([]syscall.Signal{syscall.SIGSEGV, syscall.SIGBUS, syscall.SIGILL}, status.Signal())
	}
	if !isUnloadable {
		return out.Stderr, nil
	}
	return out.Stderr, err
}

// withHidingLibrary adds a library that the linker has loaded in place of the distribution's, and the command that disables it.
func withHidingLibrary(failure error, trace string) error {
	for _, m := range localLibrary.FindAllStringSubmatch(trace, -1) {
		hidden, _ := filepath.Glob("/usr/lib/*-linux-*/" + filepath.Base(m[1])) // the pattern is valid
		file, err := filepath.EvalSymlinks(m[1])
		if err != nil || len(hidden) == 0 || !strings.HasPrefix(file, "/usr/local/") {
			continue
		}
		disabled := filepath.Join(filepath.Dir(file), "disabled-"+filepath.Base(file)) // ldconfig ignores a suffix
		command := fmt.Sprintf("mv --backup=numbered -T %s %s && ldconfig", remedy.Quote(file), remedy.Quote(disabled))
		return remedy.With(fmt.Errorf("%w; %s hides %s", failure, m[1], hidden[0]), command)
	}
	return failure
}
