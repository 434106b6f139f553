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
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

// Output paths, relative to the module root.
const (
	resultsDir = "tests/tools/scan/results"
	pageFile   = "docs/reference/HARDENING.md"
)

// binEnv names the environment variable that holds the program's path.
const binEnv = "PGHA_BIN"

// profiles lists the pgha harden profiles in the order applied. Each includes its predecessor.
var profiles = []string{"server", "strict"}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := measure(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "scan:", err)
		os.Exit(1)
	}
}

// measure scans a host, saves the results and updates the page.
func measure(ctx context.Context) error {
	bin := os.Getenv(binEnv)
	if bin == "" {
		return fmt.Errorf("set %s to the program to scan a host with", binEnv)
	}
	p, err := loadProgress(bin)
	if err != nil {
		return err
	}
	if p.Image.Disk == "" {
		logf("install Debian %s", machine.Suite())
		p.Image, err = makeImage(ctx, p.dir)
		if err != nil {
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
		if r.LynisIndex != 0 {
			continue // scanned before the interruption
		}
		if err := scanHost(ctx, host, content, r); err != nil {
			return fmt.Errorf("the host %s: %w", describeStage(r.Profile), err)
		}
		logf("%s: CIS %.2f (%d pass, %d fail), Lynis %d with %d findings",
			describeStage(r.Profile), r.Score, r.Pass, r.Fail, r.LynisIndex, len(r.Lynis))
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
		return fmt.Errorf("these findings have no reason yet; give each one in tests/tools/scan/reasons.go: %s", strings.Join(missing, ", "))
	}
	return nil
}

// harden initializes a pgha node and applies each profile in turn. It saves a bootable disk before hardening and after each profile.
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
	logf("boot")
	v, err := boot(ctx, p.Image, icountCPU)
	if err != nil {
		return err
	}
	defer v.powerOff()
	if len(p.Hosts) == 0 {
		if err := v.upload(ctx, bin, "0755", "/usr/local/bin/pgha"); err != nil {
			return err
		}
		logf("pgha init")
		if _, err := v.runScript(ctx, nil, "sudo -A pgha init --yes"); err != nil {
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
			logf("pgha harden apply --profile %s", profile)
			out, err := v.runScript(ctx, nil, "sudo -A pgha harden apply --yes --profile "+profile+" || test $? = 2")
			fmt.Print(out)
			if err != nil {
				return err
			}
		}
		run := Run{Profile: profile}
		if err := run.runHardenCheck(ctx, v); err != nil {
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

// scanHost scans a freshly booted host.
func scanHost(ctx context.Context, host image, content string, r *Run) error {
	logf("boot the host %s", describeStage(r.Profile))
	v, err := boot(ctx, host, multithreadCPU)
	if err != nil {
		return err
	}
	defer v.powerOff()
	if err := v.upload(ctx, content, "0644", "/root/ssg.xml"); err != nil {
		return err
	}
	// Freeze the node, keeping its processes and ports: on an emulated CPU its heartbeats would starve the scanners.
	if _, err := v.runScript(ctx, nil, "sudo -A systemctl freeze pgha.service"); err != nil {
		return err
	}
	logf("scan the host %s", describeStage(r.Profile))
	return r.scan(ctx, v)
}

func describeStage(profile string) string {
	if profile == "" {
		return "before hardening"
	}
	return "with the " + profile + " profile"
}

// waitPrimary waits until the node takes writes.
func waitPrimary(ctx context.Context, v *vm) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	return testbed.Until(ctx, "the node to be the primary", func() error {
		out, err := v.runScript(ctx, nil, "sudo -A pgha status --json || test $? -le 2")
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

func logf(format string, args ...any) {
	fmt.Printf("%s  %s\n", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func run(ctx context.Context, name string, args ...string) error {
	if out, err := exec.CommandContext(ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, tail(out))
	}
	return nil
}

// withStderr adds a failed command's standard error to err.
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
