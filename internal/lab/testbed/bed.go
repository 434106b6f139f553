// Package testbed runs a real pgha cluster on a lab's hosts: the demo, the
// end-to-end tests and the benchmark drive it with the same commands that an
// operator would type, and watch it with real clients.
package testbed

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
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/lab"
	"pgha/internal/model/config"
)

// Memory is what PostgreSQL is sized to on a host of a testbed.
const Memory = "512MB"

// Bed is a cluster in the making on a lab. Its methods may be called from
// several goroutines at once.
type Bed struct {
	Lab *lab.Lab
	// Founded is what Found was told by init.
	Founded InitResult
	// Settings are arguments for pgha config set. Init applies them before other nodes join, so only one server restarts.
	Settings []string

	bin string
	dir string

	mu      sync.Mutex
	daemons map[string]*daemon
}

// daemon is a pgha that runs in a host's foreground.
type daemon struct {
	cmd  *exec.Cmd
	out  *os.File
	done chan struct{}
	// Valid once done is closed.
	err   error
	raced bool // it has met etcdRace, and is started again
}

// New makes an empty lab below dir. bin is the pgha program to run.
func New(ctx context.Context, dir, bin string, opts ...func(*lab.Options)) (*Bed, error) {
	o := lab.Options{Dir: filepath.Join(dir, "hosts")}
	for _, set := range opts {
		set(&o)
	}
	l, err := lab.New(ctx, o)
	if err != nil {
		return nil, err
	}
	return &Bed{Lab: l, bin: bin, dir: dir, daemons: map[string]*daemon{}}, nil
}

// Close ends everything.
func (b *Bed) Close() error { return b.Lab.Close() }

// Host returns the host called name, which must exist.
func (b *Bed) Host(name string) *lab.Host { return b.Lab.Host(name) }

// Addr returns the address of a host.
func (b *Bed) Addr(name string) string { return b.Host(name).Addr().String() }

// AddHosts makes hosts with disks of their own.
func (b *Bed) AddHosts(ctx context.Context, names ...string) error {
	for _, n := range names {
		if _, err := b.Lab.AddHost(ctx, n, lab.HostOptions{}); err != nil {
			return err
		}
	}
	return nil
}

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
	out, err := os.OpenFile(filepath.Join(b.dir, host+".out"), os.O_CREATE|os.O_WRONLY|os.O_APPEND|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("make output file: %w", err)
	}
	// It lives until it is stopped, whatever becomes of ctx.
	// Like a systemd service, the daemon leads its own session, and so has its own autogroup.
	cmd := b.Host(host).Command(context.WithoutCancel(ctx), "setsid", append([]string{b.bin}, args...)...)
	stderr, err := os.OpenFile(filepath.Join(b.dir, host+".err"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return errors.Join(fmt.Errorf("make output file: %w", err), out.Close())
	}
	said, err := stderr.Seek(0, io.SeekEnd)
	if err != nil {
		return errors.Join(fmt.Errorf("find end of output file: %w", err), out.Close(), stderr.Close())
	}
	cmd.Stdout, cmd.Stderr = out, stderr
	if err := cmd.Start(); err != nil {
		return errors.Join(fmt.Errorf("start pgha %s on %s: %w", strings.Join(args, " "), host, err), out.Close(), stderr.Close())
	}
	d := &daemon{cmd: cmd, out: out, done: make(chan struct{})}
	b.daemons[host] = d
	go func() {
		d.err = errors.Join(cmd.Wait(), out.Close(), stderr.Close())
		all := b.Errors(host)
		d.raced = int(said) < len(all) && strings.Contains(all[said:], etcdRace)
		close(d.done)
		if d.raced {
			_ = b.Run(ctx, host) // whoever needs it finds that it is away
		}
	}()
	return nil
}

// etcdRace is what etcd 3.7 says when it ends by a fault of its own, after which a
// unit starts pgha again: in the first moments of a member whose log is young, raft
// looks for an entry that etcd (compactRaftLog) has dropped as applied.
const etcdRace = "error scanning unapplied entries"

// Output returns what the host's last started daemon wrote to standard output.
func (b *Bed) Output(host string) ([]byte, error) {
	return os.ReadFile(filepath.Join(b.dir, host+".out"))
}

// Errors returns what the host's daemons wrote to standard error.
func (b *Bed) Errors(host string) string {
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

// InitResult is what init prints with --json.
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
	if err := b.startAndRead(ctx, host, &r, all...); err != nil || len(b.Settings) == 0 {
		return r, err
	}
	// Both commands may be refused while the new node is still starting.
	return r, Until(ctx, "the settings on "+host, func() error {
		if _, err := b.Pgha(ctx, host, append([]string{"config", "set", "--yes"}, b.Settings...)...); err != nil {
			return err
		}
		_, err := b.Pgha(ctx, host, "restart", "--yes", host)
		return err
	})
}

// Restore makes host the first node of a cluster all of whose hosts are lost, in the
// foreground, and waits until it accepts writes. key is a file with the recovery key.
func (b *Bed) Restore(ctx context.Context, host, key string, args ...string) (InitResult, error) {
	var r InitResult
	all := append([]string{"init", "--no-service", "--yes", "--json", "--memory", Memory, "--name", host, "--address", b.Addr(host), "--restore-file", key}, args...)
	return r, b.startAndRead(ctx, host, &r, all...)
}

// Join makes host a node, in the foreground, and waits until it takes part. Without a token
// args say how it joins.
func (b *Bed) Join(ctx context.Context, host, token string, args ...string) (api.Status, error) {
	var s api.Status
	all := append([]string{"join", "--no-service", "--yes", "--json", "--memory", Memory, "--name", host, "--address", b.Addr(host)}, args...)
	if token != "" {
		all = append(all, token)
	}
	return s, b.startAndRead(ctx, host, &s, all...)
}

// UpResult is what up prints with --json.
type UpResult struct {
	ClusterID string `json:"cluster_id"`
	Node      string `json:"node"`
	Changed   bool   `json:"changed"`
}

// Up makes host what a file on it says, in the foreground, and waits until it takes part.
func (b *Bed) Up(ctx context.Context, host, file string) (UpResult, error) {
	var r UpResult
	return r, b.startAndRead(ctx, host, &r, "up", "--file", file, "--no-service", "--yes", "--json", "--memory", Memory)
}

// startAndRead starts a command and waits for the JSON value that it prints
// when it is ready.
func (b *Bed) startAndRead(ctx context.Context, host string, v any, args ...string) error {
	if err := b.Start(ctx, host, args...); err != nil {
		return err
	}
	d := b.daemon(host)
	return Until(ctx, args[0]+" on "+host, func() error {
		out, err := b.Output(host)
		if err != nil {
			return err
		}
		var printed struct{ Error any } // a failure is JSON too, and would pass for an empty result
		decode := func(v any) bool { return json.NewDecoder(bytes.NewReader(out)).Decode(v) == nil }
		if decode(&printed) && printed.Error == nil && decode(v) {
			return nil
		}
		select {
		case <-d.done:
			if s, joins := v.(*api.Status); joins && d.raced { // beside a unit, the command goes on waiting
				if *s, err = b.Status(ctx, host); err == nil && (s.Health == api.Unknown || s.Waiting != "") {
					err = fmt.Errorf("it was started again, and says: %s %s", s.Verdict, s.Waiting)
				}
				return err
			}
			return Stop(fmt.Errorf("pgha %s ended: %w: %s", args[0], d.err, lastLines(b.Errors(host), 15)))
		default:
			return fmt.Errorf("it has printed no result yet; last it said: %s", lastLines(b.Errors(host), 3))
		}
	})
}

// Run starts the daemon of a host that is a node already.
func (b *Bed) Run(ctx context.Context, host string) error { return b.Start(ctx, host, "run") }

// Kill sends the host's daemon SIGKILL and waits for its end. Its children
// live on.
func (b *Bed) Kill(host string) error { return b.Signal(host, syscall.SIGKILL) }

// Signal sends a deadly signal to the host's daemon and waits for its end.
func (b *Bed) Signal(host string, sig syscall.Signal) error {
	d := b.daemon(host)
	if d == nil {
		return fmt.Errorf("no pgha was started on %s", host)
	}
	if err := b.Host(host).Signal(d.cmd, sig); err != nil {
		return err
	}
	select {
	case <-d.done:
		return nil
	case <-time.After(3 * time.Minute):
		return fmt.Errorf("pgha on %s did not end within three minutes of %v", host, sig)
	}
}

// Ended waits until the host's daemon has ended by itself.
func (b *Bed) Ended(ctx context.Context, host string) error {
	d := b.daemon(host)
	if d == nil {
		return fmt.Errorf("no pgha was started on %s", host)
	}
	select {
	case <-d.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the end of pgha on %s: %w", host, context.Cause(ctx))
	}
}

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

// PowerOn boots the host and starts its daemon, as a unit would.
func (b *Bed) PowerOn(ctx context.Context, host string) error {
	if err := b.Host(host).PowerOn(ctx); err != nil {
		return err
	}
	return b.Run(ctx, host)
}

// Status asks a host's daemon, as pgha status does. What that says when none runs is
// an error here.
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

// WaitStatus asks host until ok accepts the status.
func (b *Bed) WaitStatus(ctx context.Context, host, what string, ok func(api.Status) bool) (api.Status, error) {
	var s api.Status
	err := Until(ctx, what, func() (err error) {
		if s, err = b.Status(ctx, host); err != nil {
			return err
		}
		if !ok(s) {
			return fmt.Errorf("status is %s: %s %v; %s", s.Health, s.Verdict, s.ToDo, Members(s))
		}
		return nil
	})
	return s, err
}

// WaitHealthy waits until host says that any one node may be lost.
func (b *Bed) WaitHealthy(ctx context.Context, host string) (api.Status, error) {
	return b.WaitStatus(ctx, host, "a healthy cluster", func(s api.Status) bool { return s.Health == api.Healthy })
}

// Three brings up n1 and n2 with PostgreSQL and a witness, healthy.
func (b *Bed) Three(ctx context.Context, initArgs ...string) error {
	if err := b.AddHosts(ctx, "n1", "n2", "witness"); err != nil {
		return err
	}
	if err := b.Found(ctx, initArgs...); err != nil {
		return err
	}
	_, err := b.WaitHealthy(ctx, "n1")
	return err
}

// Found makes a cluster of the hosts n1, n2 and witness.
func (b *Bed) Found(ctx context.Context, initArgs ...string) error {
	r, err := b.Init(ctx, "n1", initArgs...)
	if err != nil {
		return err
	}
	b.Founded = r
	if _, err := b.Join(ctx, "n2", r.Data.Token); err != nil {
		return err
	}
	_, err = b.Join(ctx, "witness", r.Witness.Token, "--witness")
	return err
}

// Members writes a status's members in one line, for messages.
func Members(s api.Status) string {
	var out []string
	for _, m := range s.Members {
		out = append(out, fmt.Sprintf("%s[reach=%t pg=%s/%s tl=%d lag=%d sync=%t etcd=%s %s %v]", m.Name, m.Reachable, m.Postgres, m.State, m.Timeline, m.LagBytes, m.Sync, m.Etcd, m.Waiting, m.Problems))
	}
	return strings.Join(out, " ")
}

// stopError ends Until at once.
type stopError struct{ error }

// Stop makes an error after which Until does not try again.
func Stop(err error) error { return stopError{err} }

// Between two calls of what Until waits for.
const shortPause, longPause = 200 * time.Millisecond, time.Second

// Until calls f until it returns nil or ctx ends; the error then says what was
// waited for and what was last wrong.
func Until(ctx context.Context, what string, f func() error) error {
	var last error
	// Whole clusters share the processors: what takes long is asked for less often.
	for pause := shortPause; ; pause = min(pause*5/4, longPause) {
		err := f()
		if err == nil {
			return nil
		}
		var stop stopError
		if errors.As(err, &stop) {
			return fmt.Errorf("wait for %s: %w", what, stop.error)
		}
		if last == nil || ctx.Err() == nil { // that the time is over says nothing of why
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w; last: %w", what, context.Cause(ctx), last)
		case <-time.After(pause):
		}
	}
}

func lastLines(s string, n int) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
