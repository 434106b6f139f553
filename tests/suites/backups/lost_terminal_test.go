//go:build full

package backups

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/creack/pty"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
	"pgha/tests/kit/wait"
)

// login is a shell with a controlling terminal. Its unread output fits into the terminal's buffer.
type login struct {
	keyboard *os.File
	shell    *exec.Cmd
}

// logIn runs a script in which "$@" is pgha with args. The trap keeps the shell alive after Ctrl-C, like an interactive one.
func (r testRig) logIn(t *testing.T, host, script string, args ...string) login {
	t.Helper()
	master, tty, err := pty.Open()
	clustertest.Must(t, err)
	defer tty.Close()
	t.Cleanup(func() { _ = master.Close() })
	argv := append([]string{"--ctty", "sh", "-c", "trap : INT; " + script + "; exit $?", "sh", bin}, args...)
	shell := r.Host(host).Command(timeoutCtx(t, 2*waitTimeout), "setsid", argv...)
	shell.Stdin, shell.Stdout, shell.Stderr = tty, tty, tty
	clustertest.Must(t, shell.Start())
	return login{master, shell}
}

func (l login) press(t *testing.T, keys string) {
	t.Helper()
	_, err := l.keyboard.WriteString(keys)
	clustertest.Must(t, err)
}

func (l login) awaitQuestion(t *testing.T) {
	t.Helper()
	if shown, err := bufio.NewReader(l.keyboard).ReadString('?'); err != nil {
		t.Fatalf("no question: %v: %s", err, shown)
	}
}

// hangUp closes the terminal. The shell dies, the kernel sends SIGHUP to its whole process group, and writes fail with EIO.
func (l login) hangUp(t *testing.T) {
	t.Helper()
	clustertest.Must(t, l.keyboard.Close())
	_ = l.shell.Wait() // a command that reads the terminal may end before the signal arrives
}

func (l login) awaitExit(t *testing.T, want int) {
	t.Helper()
	err := l.shell.Wait()
	if l.shell.ProcessState.ExitCode() != want {
		t.Fatalf("the shell has ended with %v, want exit status %d", err, want)
	}
}

func (r testRig) nodeArgs(host string) []string {
	return []string{"--no-service", "--memory", testbed.Memory, "--name", host, "--address", r.Addr(host)}
}

// isRestoring matches pgBackRest's copy, and the server that replays the WAL afterwards.
func isRestoring(p lab.Proc) bool {
	return p.Comm == "pgbackrest" && slices.Contains(p.Cmdline, "restore") ||
		p.Comm == "postgres" && slices.Contains(p.Cmdline, clustertest.DataDir)
}

// holdRestore waits until a restore has begun to copy, and suspends its program.
func (r testRig) holdRestore(t *testing.T, host string) (release func()) {
	t.Helper()
	wait.Until(t, "the copy to begin", func() bool {
		n, err := r.Host(host).SignalAll(isRestoring, syscall.SIGSTOP)
		clustertest.Must(t, err)
		return n > 0
	})
	return func() {
		_, err := r.Host(host).SignalAll(func(lab.Proc) bool { return true }, syscall.SIGCONT) // a child may have changed its name
		clustertest.Must(t, err)
	}
}

func (r testRig) setupLog(host string) string {
	text, _ := os.ReadFile(r.Host(host).Path(config.DefaultPaths().SetupLog())) // it may not exist yet
	return string(text)
}

// cancelRestore presses Ctrl-C during pgha init --restore-file.
func (r testRig) cancelRestore(t *testing.T, host string, args []string) {
	t.Helper()
	session := r.logIn(t, host, `"$@" --yes`, args...)
	release := r.holdRestore(t, host)
	session.press(t, "\x03")
	release()
	session.awaitExit(t, 1)
	r.MustFail(t, host, []string{"status"}, "has failed")
	wait.Until(t, "the canceled restore's programs to end", func() bool {
		processes, err := r.Host(host).Processes()
		clustertest.Must(t, err)
		return !slices.ContainsFunc(processes, isRestoring)
	})
}

// restoreWithLostTerminal cancels a first attempt, and loses the terminal during the second. It returns the result of a repeated
// command, which must only follow that attempt.
func (r testRig) restoreWithLostTerminal(t *testing.T, host, key string, flags ...string) (result testbed.InitResult) {
	t.Helper()
	defer func() { t.Log(r.setupLog(host)) }()
	args := slices.Concat([]string{"init", "--restore-file", key}, r.nodeArgs(host), flags)
	r.cancelRestore(t, host, args)

	session := r.logIn(t, host, `"$@"`, args...)
	session.press(t, "y\n")
	release := r.holdRestore(t, host)
	session.hangUp(t)
	r.MustFail(t, host, []string{"status"}, "pgha init --restore-file", "is running on this host: ")
	r.MustFail(t, host, []string{"reset", "--yes", "--force"}, "is running on this host")
	r.MustRun(t, host, append(args, "--dry-run")...)

	steps, err := os.CreateTemp(t.TempDir(), "steps")
	clustertest.Must(t, err)
	defer steps.Close()
	var out strings.Builder
	repeated := r.Host(host).Command(timeoutCtx(t, 2*waitTimeout), bin, append(args, "--json")...) // it cannot confirm a restore
	repeated.Stdout, repeated.Stderr = &out, steps
	clustertest.Must(t, repeated.Start())
	wait.ForSuccess(t, "the repeated command to follow the first", func(context.Context) error {
		text, err := os.ReadFile(steps.Name())
		if err == nil && !strings.Contains(string(text), "copying the backup") {
			return fmt.Errorf("it says %s", text)
		}
		return err
	})
	release()
	if err := repeated.Wait(); err != nil {
		t.Fatalf("the repeated command: %v: %s", err, &out)
	}
	clustertest.Decode(t, out.String(), &result)
	if result.Data.Token == "" {
		t.Errorf("the repeated command has printed no join token: %s", &out)
	}
	r.MustFail(t, host, append(args, "--yes"), "is already node")
	return result
}

// joinWithLostTerminal joins a data node with a command that writes to a closed pipe and loses its terminal. Two
// earlier commands end at the question, and must not keep the setup lock.
func (r testRig) joinWithLostTerminal(t *testing.T, host, token string) {
	t.Helper()
	defer func() { t.Log(r.setupLog(host)) }()
	args := append([]string{"join", token}, r.nodeArgs(host)...)
	canceled := r.logIn(t, host, `"$@"`, args...)
	canceled.awaitQuestion(t)
	canceled.press(t, "\x03")
	canceled.awaitExit(t, 1)

	unanswered := r.logIn(t, host, `"$@"`, args...)
	unanswered.awaitQuestion(t)
	unanswered.hangUp(t)

	session := r.logIn(t, host, `"$@" --yes 2>&1 | true`, args...)
	wait.Until(t, "the third join to begin", func() bool { return strings.Count(r.setupLog(host), "contacting") >= 3 })
	session.hangUp(t)
	r.AwaitStatus(t, host, "a synchronous replica", func(s api.Status) bool { return s.Promise.Holds && s.Promise.Mode == "sync" })
}
