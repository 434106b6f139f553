// Package demobed runs a real pgha cluster on a lab's hosts with the same commands that an operator would type, and watches it with
// real clients. The demo uses it, and tests/kit/testbed extends it.
package demobed

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/lab/netlab"
	"pgha/internal/model/config"
)

// Memory is the memory size for which PostgreSQL is tuned on the lab's hosts.
const Memory = "512MB"

// Bed builds and controls a cluster in a lab. It is safe for concurrent use.
type Bed struct {
	Lab *netlab.Lab
	// DaemonEnv has further variables for the commands of Start. Set it before the first one.
	DaemonEnv []string

	bin     string
	dir     string
	notices io.Writer

	mu      sync.Mutex
	daemons map[string]*daemon
}

// daemon is a foreground pgha process on a host.
type daemon struct {
	cmd  *exec.Cmd
	done chan struct{}
	// Valid once done is closed.
	err         error
	hitEtcdRace bool // the process crashed with etcdRaceMessage, so the bed starts another
}

func (d *daemon) hasExited() bool {
	select {
	case <-d.done:
		return true
	default:
		return false
	}
}

// New returns a bed on the hosts of l, which keeps the output of daemons in dir. bin is the pgha program to run.
func New(l *netlab.Lab, dir, bin string) *Bed {
	return &Bed{Lab: l, bin: bin, dir: dir, notices: os.Stderr, daemons: map[string]*daemon{}}
}

// Host returns the host called name, which must exist.
func (b *Bed) Host(name string) *netlab.Host { return b.Lab.Host(name) }

// Addr returns the address of a host.
func (b *Bed) Addr(name string) string { return b.Host(name).Addr().String() }

// Pgha runs one pgha command on a host and returns its standard output. An
// error carries its standard error.
func (b *Bed) Pgha(ctx context.Context, host string, args ...string) (string, error) {
	return b.Host(host).Run(ctx, b.bin, args...)
}

// Start runs a pgha command that stays in the foreground: run, init or join
// with --no-service. Its output goes to a file that Output returns.
func (b *Bed) Start(ctx context.Context, host string, args ...string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	files, err := b.openOutputFiles(host)
	if err != nil {
		return err
	}
	// The daemon outlives ctx. Like a systemd service, it leads its own session, so the kernel schedules it in its own autogroup.
	cmd := b.Host(host).Command(context.WithoutCancel(ctx), "setsid", append([]string{b.bin}, args...)...)
	cmd.Env = append(cmd.Env, b.DaemonEnv...)
	cmd.Stdout, cmd.Stderr = files.stdout, files.stderr
	if err := cmd.Start(); err != nil {
		return errors.Join(fmt.Errorf("start pgha %s on %s: %w", strings.Join(args, " "), host, err), files.close())
	}
	d := &daemon{cmd: cmd, done: make(chan struct{})}
	b.daemons[host] = d
	go b.awaitExit(ctx, host, d, files)
	return nil
}

// outputFiles receive the output of one daemon.
type outputFiles struct {
	stdout      *os.File // emptied for each daemon
	stderr      *os.File // shared with the host's earlier daemons
	stderrStart int      // the offset in stderr at which this daemon's output starts
}

func (b *Bed) openOutputFiles(host string) (outputFiles, error) {
	stdout, err := os.OpenFile(filepath.Join(b.dir, host+".out"), os.O_CREATE|os.O_WRONLY|os.O_APPEND|os.O_TRUNC, 0o600)
	if err != nil {
		return outputFiles{}, fmt.Errorf("create output file: %w", err)
	}
	stderr, err := os.OpenFile(filepath.Join(b.dir, host+".err"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return outputFiles{}, errors.Join(fmt.Errorf("create output file: %w", err), stdout.Close())
	}
	end, err := stderr.Seek(0, io.SeekEnd)
	if err != nil {
		return outputFiles{}, errors.Join(fmt.Errorf("find end of output file: %w", err), stdout.Close(), stderr.Close())
	}
	return outputFiles{stdout: stdout, stderr: stderr, stderrStart: int(end)}, nil
}

func (f outputFiles) close() error { return errors.Join(f.stdout.Close(), f.stderr.Close()) }

// awaitExit records how a daemon ends. If it has crashed with etcdRaceMessage, awaitExit restarts it, as systemd would.
func (b *Bed) awaitExit(ctx context.Context, host string, d *daemon, files outputFiles) {
	d.err = errors.Join(d.cmd.Wait(), files.close())
	stderr := b.Stderr(host)
	ownStderr := stderr[min(files.stderrStart, len(stderr)):]
	d.hitEtcdRace = strings.Contains(ownStderr, etcdRaceMessage)
	close(d.done)
	if d.hitEtcdRace {
		fmt.Fprintln(b.notices, EtcdCrashNotice, host)
		_ = b.Run(ctx, host) // a failure surfaces as an unreachable daemon
	}
}

// etcdRaceMessage identifies a crash caused by an etcd 3.7 bug, after which systemd would restart pgha. Just after a member with
// a short log starts, raft looks up an entry that etcd (compactRaftLog) has dropped as applied.
const etcdRaceMessage = "error scanning unapplied entries"

// EtcdCrashNotice is printed on standard error, with the host's name, for each restart after that crash. tests/tools/runner counts it.
const EtcdCrashNotice = "etcd crashed while it started (" + etcdRaceMessage + "); restarting pgha, as systemd would, on"

// Output returns the standard output of the host's most recent daemon.
func (b *Bed) Output(host string) ([]byte, error) {
	return os.ReadFile(filepath.Join(b.dir, host+".out"))
}

// Stderr returns the standard error of all daemons started on the host.
func (b *Bed) Stderr(host string) string {
	data, err := os.ReadFile(filepath.Join(b.dir, host+".err"))
	if err != nil {
		return err.Error()
	}
	return string(data)
}

func (b *Bed) daemon(host string) *daemon {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.daemons[host]
}

// Daemon returns the command of the host's most recent daemon, and a channel that its exit closes. The command is nil if there is none.
func (b *Bed) Daemon(host string) (*exec.Cmd, <-chan struct{}) {
	if d := b.daemon(host); d != nil {
		return d.cmd, d.done
	}
	return nil, nil
}

// InitResult is the output of pgha init --json.
type InitResult struct {
	Cluster   string          `json:"cluster"`
	ClusterID string          `json:"cluster_id"`
	Data      api.TokenAnswer `json:"join_token"`
	Witness   api.TokenAnswer `json:"witness_token"`
}

// Init makes host the first node, in the foreground, and waits until it
// accepts writes.
func (b *Bed) Init(ctx context.Context, host string, args ...string) (InitResult, error) {
	var r InitResult
	all := append([]string{"init", "--no-service", "--yes", "--json", "--memory", Memory, "--name", host,
		"--address", b.Addr(host), "--clients", b.Lab.Subnet().String()}, args...)
	err := b.StartAndRead(ctx, host, &r, all...)
	return r, err
}

// Join runs pgha join in the foreground and waits until host is a member. If token is empty, args must specify how to join.
func (b *Bed) Join(ctx context.Context, host, token string, args ...string) (api.Status, error) {
	var s api.Status
	all := append([]string{"join", "--no-service", "--yes", "--json", "--memory", Memory, "--name", host, "--address", b.Addr(host)},
		args...)
	if token != "" {
		all = append(all, token)
	}
	err := b.StartAndRead(ctx, host, &s, all...)
	return s, err
}

// StartAndRead starts a command, waits for the JSON value that it prints when it is ready, and decodes that into result.
func (b *Bed) StartAndRead(ctx context.Context, host string, result any, args ...string) error {
	if err := b.Start(ctx, host, args...); err != nil {
		return err
	}
	d := b.daemon(host)
	return Until(ctx, args[0]+" on "+host, func() error {
		out, err := b.Output(host)
		if err != nil {
			return err
		}
		if decodeResult(out, result) {
			return nil
		}
		if !d.hasExited() {
			return fmt.Errorf("the command has printed no result yet; last output: %s", lastLines(b.Stderr(host), 3))
		}
		status, isJoin := result.(*api.Status) // pgha join prints a status
		if isJoin && d.hitEtcdRace {
			return b.readStatusAfterRestart(ctx, host, status)
		}
		return Permanent(fmt.Errorf("pgha %s exited: %w: %s", args[0], d.err, lastLines(b.Stderr(host), 15)))
	})
}

// decodeResult decodes the first JSON value of a command's output, and reports whether the value is complete and describes a success.
func decodeResult(out []byte, result any) bool {
	var failure struct{ Error any } // a failure is JSON too, and would pass for an empty result
	if err := json.NewDecoder(bytes.NewReader(out)).Decode(&failure); err != nil || failure.Error != nil {
		return false
	}
	return json.NewDecoder(bytes.NewReader(out)).Decode(result) == nil
}

// readStatusAfterRestart supplies the result of a pgha join that crashed with etcdRaceMessage. Under systemd, the command would keep
// waiting for the restarted daemon, so this function returns an error until that daemon is ready.
func (b *Bed) readStatusAfterRestart(ctx context.Context, host string, status *api.Status) (err error) {
	*status, err = b.Status(ctx, host)
	if err != nil {
		return err
	}
	if status.Health == api.Unknown || status.Waiting != "" {
		return fmt.Errorf("the daemon was restarted and reports: %s %s", status.Verdict, status.Waiting)
	}
	return nil
}

// Run starts the daemon of a host that is a node already.
func (b *Bed) Run(ctx context.Context, host string) error { return b.Start(ctx, host, "run") }

// PowerOff cuts the host's power.
func (b *Bed) PowerOff(host string) error {
	if err := b.Host(host).PowerOff(); err != nil {
		return err
	}
	if d := b.daemon(host); d != nil {
		<-d.done
	}
	return nil
}

// PowerOn boots the host and starts its daemon, as systemd would.
func (b *Bed) PowerOn(ctx context.Context, host string) error {
	if err := b.Host(host).PowerOn(ctx); err != nil {
		return err
	}
	return b.Run(ctx, host)
}

// Status queries a host's daemon like pgha status, but returns an error if no daemon is running.
func (b *Bed) Status(ctx context.Context, host string) (api.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	paths := config.DefaultPaths()
	paths.Run = b.Host(host).Path(paths.Run)
	s, err := api.NewLocal(paths).Status(ctx)
	if err != nil {
		return s, fmt.Errorf("ask pgha on %s for the status: %w", host, err)
	}
	return s, nil
}

// WaitStatus polls host until ok accepts the status.
func (b *Bed) WaitStatus(ctx context.Context, host, desc string, ok func(api.Status) bool) (api.Status, error) {
	var s api.Status
	err := Until(ctx, desc, func() (err error) {
		if s, err = b.Status(ctx, host); err != nil {
			return err
		}
		if !ok(s) {
			return fmt.Errorf("status is %s: %s %v; %s", s.Health, s.Verdict, s.ToDo, FormatMembers(s))
		}
		return nil
	})
	return s, err
}

// WaitHealthy waits until host reports that the cluster can survive the loss of any node.
func (b *Bed) WaitHealthy(ctx context.Context, host string) (api.Status, error) {
	return b.WaitStatus(ctx, host, "a healthy cluster", func(s api.Status) bool { return s.Health == api.Healthy })
}

// FormatMembers formats the members of a status as one line.
func FormatMembers(s api.Status) string {
	var out []string
	for _, m := range s.Members {
		out = append(out, fmt.Sprintf("%s[reach=%t pg=%s/%s tl=%d lag=%d sync=%t etcd=%s %s %v]",
			m.Name, m.Reachable, m.Postgres, m.State, m.Timeline, m.LagBytes, m.Sync, m.Etcd, m.Waiting, m.Problems))
	}
	return strings.Join(out, " ")
}

type permanentError struct{ error }

// Permanent wraps err so that Until stops retrying.
func Permanent(err error) error { return permanentError{err} }

const minPollInterval, maxPollInterval = 200 * time.Millisecond, time.Second

// Until polls f until it returns nil or ctx is done. The error includes desc and f's last error.
func Until(ctx context.Context, desc string, f func() error) error {
	var last error
	// Back off, because whole clusters share the CPUs.
	for pause := minPollInterval; ; pause = min(pause*5/4, maxPollInterval) {
		err := f()
		if err == nil {
			return nil
		}
		var stop permanentError
		if errors.As(err, &stop) {
			return fmt.Errorf("wait for %s: %w", desc, stop.error)
		}
		if last == nil || ctx.Err() == nil { // keep the cause rather than the timeout
			last = err
		}
		if !poll.Sleep(ctx, pause) {
			return fmt.Errorf("wait for %s: %w; last: %w", desc, context.Cause(ctx), last)
		}
	}
}

func lastLines(s string, n int) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
