package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/tests/systemd/machine"
)

// Where the results go, from the root of the module.
const (
	resultsDir = "tests/scan/results"
	pageFile   = "docs/HARDENING.md"
)

// binEnv names the environment variable that holds the program's path.
const binEnv = "PGHA_BIN"

// profiles of pgha harden, in the order in which they are applied; each has all
// that the one before it has.
var profiles = []string{"server", "strict"}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := measure(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "scan:", err)
		os.Exit(1)
	}
}

// measure scans a host, writes down what the scanners say, and then the page.
func measure(ctx context.Context) error {
	bin := os.Getenv(binEnv)
	if bin == "" {
		return fmt.Errorf("set %s to the program to scan a host with", binEnv)
	}
	p, err := begin(bin)
	if err != nil {
		return err
	}
	if p.Image.Disk == "" {
		say("install Debian %s", machine.Suite())
		if p.Image, err = makeImage(ctx, p.dir); err != nil {
			return err
		}
		if err := p.save(); err != nil {
			return err
		}
	}
	if err := p.harden(ctx, bin); err != nil {
		return err
	}
	content, version, err := fetchContent(ctx, filepath.Join(p.dir, "content"))
	if err != nil {
		return err
	}
	p.Result.Versions.Content = version
	for i, host := range p.Hosts {
		r := &p.Result.Runs[i]
		if r.Index != 0 {
			continue // scanned before the interruption
		}
		if err := scanHost(ctx, host, content, r); err != nil {
			return fmt.Errorf("the host %s: %w", state(r.Profile), err)
		}
		say("%s: CIS %.2f (%d pass, %d fail), Lynis %d with %d findings", state(r.Profile), r.Score, r.Pass, r.Fail, r.Index, len(r.Lynis))
		if err := p.save(); err != nil {
			return err
		}
	}
	if err := p.Result.save(); err != nil {
		return err
	}
	if err := errors.Join(writePage(pageFile), os.RemoveAll(p.dir)); err != nil {
		return err
	}
	if missing := p.Result.unexplained(); len(missing) > 0 {
		return fmt.Errorf("these findings have no reason yet; give each one in tests/scan/reasons.go: %s", strings.Join(missing, ", "))
	}
	return nil
}

// harden makes the host a node of pgha and applies one profile after the other.
// It keeps the host as it was before and after each, to be booted.
func (p *progress) harden(ctx context.Context, bin string) error {
	stages := append([]string{""}, profiles...)
	if len(p.Hosts) == len(stages) {
		return nil
	}
	if last := len(p.Hosts) - 1; last >= 0 {
		if err := run(ctx, "cp", "--sparse=always", "--reflink=auto", p.Hosts[last].Disk, p.Image.Disk); err != nil {
			return fmt.Errorf("copy disk: %w", err)
		}
	}
	say("boot")
	v, err := boot(ctx, p.Image, steady)
	if err != nil {
		return err
	}
	defer v.powerOff()
	if len(p.Hosts) == 0 {
		if err := v.put(ctx, bin, "0755", "/usr/local/bin/pgha"); err != nil {
			return err
		}
		say("pgha init")
		if _, err := v.do(ctx, nil, "sudo -A pgha init --yes"); err != nil {
			return err
		}
		if err := p.Result.Versions.read(ctx, v); err != nil {
			return err
		}
	}
	for _, profile := range stages[len(p.Hosts):] {
		if err := waitPrimary(ctx, v); err != nil {
			return err
		}
		if profile != "" {
			say("pgha harden apply --profile %s", profile)
			out, err := v.do(ctx, nil, "sudo -A pgha harden apply --yes --profile "+profile+" || test $? = 2")
			fmt.Print(out)
			if err != nil {
				return err
			}
		}
		run := Run{Profile: profile}
		if err := run.check(ctx, v); err != nil {
			return err
		}
		host := p.Image
		host.Disk = fmt.Sprintf("%s.%d", p.Image.Disk, len(p.Hosts))
		if err := v.copyDisk(ctx, host.Disk); err != nil {
			return err
		}
		p.Result.Runs, p.Hosts = append(p.Result.Runs, run), append(p.Hosts, host)
		if err := p.save(); err != nil {
			return err
		}
	}
	return nil
}

// scanHost boots the host, so that it is scanned as a boot leaves it, and scans it.
func scanHost(ctx context.Context, host image, content string, r *Run) error {
	say("boot the host %s", state(r.Profile))
	v, err := boot(ctx, host, fast)
	if err != nil {
		return err
	}
	defer v.powerOff()
	if err := v.put(ctx, content, "0644", "/root/ssg.xml"); err != nil {
		return err
	}
	// The node stands still meanwhile, its processes and ports as they are: on an
	// emulated processor its heartbeats leave little to the scanners.
	if _, err := v.do(ctx, nil, "sudo -A systemctl freeze pgha.service"); err != nil {
		return err
	}
	say("scan the host %s", state(r.Profile))
	return r.scan(ctx, v)
}

// state says which host is meant, in words.
func state(profile string) string {
	if profile == "" {
		return "before harden"
	}
	return "with profile " + profile
}

// waitPrimary waits until the node takes writes.
func waitPrimary(ctx context.Context, v *vm) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	return testbed.Until(ctx, "the node to be the primary", func() error {
		out, err := v.do(ctx, nil, "sudo -A pgha status --json || test $? -le 2")
		if err != nil {
			return err
		}
		var s api.Status
		if err := json.Unmarshal([]byte(out), &s); err != nil {
			return fmt.Errorf("read status: %w", err)
		}
		if s.Leader == "" {
			return fmt.Errorf("status is %s: %s", s.Health, s.Verdict)
		}
		return nil
	})
}

func say(format string, args ...any) {
	fmt.Printf("%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func run(ctx context.Context, name string, args ...string) error {
	if out, err := exec.CommandContext(ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, tail(out))
	}
	return nil
}

// withStderr adds what a command that failed has written.
func withStderr(err error) error {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return fmt.Errorf("%w: %s", err, tail(exit.Stderr))
	}
	return err
}

// tail returns the end of a program's output, enough to see why it failed.
func tail(out []byte) string {
	const limit = 2048
	return string(bytes.TrimSpace(out[max(0, len(out)-limit):]))
}
