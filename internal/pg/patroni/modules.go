package patroni

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/base/python"
	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
)

// ImportFailed is the launcher's exit status if Patroni cannot import a module; see assets/launcher/pgha_imports.py.
const ImportFailed = 69

const (
	// runProgram is the Python code that runs the script in the first argument.
	runProgram = "require_imports(); import runpy; runpy.run_path(sys.argv.pop(1), run_name='__main__')"
	reinstall  = "apt-get install --reinstall -y patroni"
)

// runPython runs statements in the Python of patroniBin, with the modules that the launcher would load. Root runs them as OSUser once
// that user exists.
func runPython(ctx context.Context, patroniBin, statements string, args ...string) (run.Result, error) {
	path, flags, err := Interpreter(patroniBin)
	if err != nil {
		return run.Result{}, err
	}
	var user *syscall.Credential
	if credential, err := host.Credential(OSUser); err == nil && os.Geteuid() == 0 {
		user = &credential
	}
	env := []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C.UTF-8", "HOME=/"}
	return capture(run.Isolated(ctx, user, env, path, slices.Concat(flags, python.Args(statements), args)...))
}

// capture is like [run.Capture], but the error of a failed import has only its cause and the command that repairs it.
func capture(cmd *exec.Cmd) (run.Result, error) {
	out, err := run.Capture(cmd)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != ImportFailed {
		return out, err
	}
	lines := strings.Split(strings.TrimSpace(out.Stderr), "\n")
	cause, command, _ := strings.Cut(strings.TrimPrefix(lines[len(lines)-1], "pgha: "), "; run: ")
	return out, remedy.With(errors.New(cause), command)
}

// moduleLocator remembers where Python finds Patroni, because each report needs the version.
type moduleLocator struct {
	mu      sync.Mutex
	dir     string   // "" if Python finds none
	watched []string // the paths that decide the result
	stamp   string
}

var installedModule moduleLocator

func (l *moduleLocator) locate(patroniBin string) (string, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.watched == nil || changeTimes(l.watched) != l.stamp {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		out, err := runPython(ctx, patroniBin, "print('\\0'); print_location()") // a .pth file may have printed before
		if err != nil {
			return "", fmt.Errorf("find Patroni's modules: %w", err)
		}
		_, answer, _ := strings.Cut(out.Stdout, "\x00\n")
		lines := strings.Split(answer, "\n")
		l.dir, l.watched = lines[0], append(lines[1:], patroniBin)
		l.stamp = changeTimes(l.watched)
	}
	if l.dir == "" {
		return "", remedy.With(fmt.Errorf("the Python of %s lacks the module patroni", patroniBin), reinstall)
	}
	return l.dir, nil
}

func changeTimes(paths []string) string {
	times := make([]syscall.Timespec, len(paths))
	for i, path := range paths {
		var stat syscall.Stat_t
		_ = syscall.Stat(path, &stat) // a missing path has no time
		times[i] = stat.Ctim
	}
	return fmt.Sprint(times)
}

// ModuleDir returns the directory of the Patroni that the launcher would load.
func ModuleDir() (string, error) { return installedModule.locate(BinaryPath) }

// ModuleVersion reads the version in [ModuleDir]. Running Patroni instead would cost a third of a CPU second.
func ModuleVersion() (Version, error) {
	dir, err := ModuleDir()
	if err != nil {
		return Version{}, err
	}
	v, err := readVersion(filepath.Join(dir, "version.py"))
	if strings.HasPrefix(dir, "/usr/lib/") { // apt's, not pip's
		err = remedy.With(err, reinstall)
	}
	return v, err
}

func readVersion(file string) (Version, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return Version{}, fmt.Errorf("read Patroni's version: %w", err)
	}
	_, text, _ := strings.Cut(string(data), "__version__ =")
	v, err := ParseVersion(text)
	if err != nil {
		return Version{}, fmt.Errorf("read %s: %w", file, err)
	}
	return v, nil
}

// WithModuleDir adds dir, if it is known, to the refusal of a version. A Patroni from pip hides the one that apt installs.
func WithModuleDir(refusal error, dir string) error {
	if refusal == nil || dir == "" {
		return refusal
	}
	return fmt.Errorf("%w; Python loads Patroni from %s", refusal, dir)
}
