package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"pgha/tests/kit/testbed"
)

// vm is a running virtual machine without outbound access. It is reachable only by SSH as admin, on a loopback port.
type vm struct {
	im     image
	port   string
	cancel context.CancelFunc
	done   chan struct{} // closed when QEMU has ended
}

func (v *vm) console() string { return v.im.Disk + ".console" }
func (v *vm) monitor() string { return v.im.Disk + ".monitor" }

// The CPU is emulated, trading speed for portability.
var (
	// icountCPU derives the guest clock from the instruction count, so that a slow or busy host cannot expire the cluster's write leases.
	icountCPU = []string{"-accel", "tcg", "-icount", "shift=0,sleep=on", "-smp", "1"}
	// multithreadCPU is faster, for work without deadlines.
	multithreadCPU = []string{"-accel", "tcg,thread=multi", "-smp", "2"}
)

// boot starts a machine and waits until systemd is up. Canceling ctx kills the machine.
func boot(ctx context.Context, im image, cpuArgs []string) (*vm, error) {
	port, err := freePort()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	v := &vm{im: im, port: port, cancel: cancel, done: make(chan struct{})}
	args := append(slices.Clone(cpuArgs), "-nodefaults", "-no-user-config", "-display", "none", "-m", "2048",
		"-kernel", im.Kernel, "-initrd", im.Initrd,
		// Frozen while it is scanned, pgha would miss its watchdog.
		"-append", "root=/dev/vda rw console=ttyS0 net.ifnames=0 systemd.service_watchdogs=no",
		"-drive", "file="+im.Disk+",format=raw,if=virtio,cache=unsafe",
		"-netdev", "user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:"+port+"-:22", "-device", "virtio-net-pci,netdev=net",
		"-device", "virtio-rng-pci", "-serial", "file:"+v.console(), "-monitor", "unix:"+v.monitor()+",server=on,wait=off")
	cmd := exec.CommandContext(ctx, "qemu-system-x86_64", args...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		cancel()
		return nil, fmt.Errorf("start QEMU: %w", err)
	}
	go func() {
		defer close(v.done)
		if err := cmd.Wait(); err != nil && ctx.Err() == nil {
			fmt.Fprintf(os.Stderr, "QEMU ended: %v: %s\n", err, out.Bytes())
		}
	}()
	if err := v.waitUp(ctx); err != nil {
		v.powerOff()
		return nil, err
	}
	return v, nil
}

// powerOff kills the machine and keeps its disk.
func (v *vm) powerOff() {
	v.cancel()
	<-v.done
}

// copyDisk copies the disk while the machine is paused, invisibly to the guest. The copy boots as if after a power failure.
func (v *vm) copyDisk(ctx context.Context, disk string) (err error) {
	if _, err := v.runScript(ctx, nil, "sudo -A sync"); err != nil {
		return err
	}
	if err := v.monitorCommand("stop"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.monitorCommand("cont")) }()
	if err := run(ctx, "cp", "--sparse=always", "--reflink=auto", v.im.Disk, disk); err != nil {
		return fmt.Errorf("copy disk: %w", err)
	}
	return nil
}

// monitorCommand runs a QEMU monitor command and waits for it to finish.
func (v *vm) monitorCommand(command string) error {
	conn, err := net.Dial("unix", v.monitor())
	if err != nil {
		return fmt.Errorf("%s the machine: %w", command, err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return fmt.Errorf("%s the machine: %w", command, err)
	}
	const prompt = "(qemu) "
	in := bufio.NewReader(conn)
	for _, line := range []string{"", command + "\n"} {
		_, err := io.WriteString(conn, line)
		for text := ""; err == nil && !strings.HasSuffix(text, prompt); {
			var b byte
			b, err = in.ReadByte()
			text += string(b)
		}
		if err != nil {
			return fmt.Errorf("%s the machine: %w", command, err)
		}
	}
	return nil
}

func freePort() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("find a free port: %w", err)
	}
	_, port, err := net.SplitHostPort(l.Addr().String())
	return port, errors.Join(err, l.Close())
}

// runScript runs a shell script on the machine and returns its standard output; use sudo -A for root. It retries if sshd drops
// the connection before the script starts, which happens during a restart after a configuration change.
func (v *vm) runScript(ctx context.Context, stdin io.Reader, script string) (string, error) {
	const retryTimeout = 10 * time.Minute // the machine is slow
	var out []byte
	start := time.Now()
	err := testbed.Until(ctx, "SSH to answer", func() error {
		cmd := exec.CommandContext(ctx, "ssh", "-i", v.im.Key, "-p", v.port, "-o", "BatchMode=yes", "-o", "LogLevel=ERROR",
			// Each machine has a new host key.
			"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null",
			"-o", "ConnectTimeout=60", "-o", "ServerAliveInterval=60", "admin@127.0.0.1",
			"export SUDO_ASKPASS=/home/admin/askpass; "+script)
		cmd.Stdin = stdin
		var err error
		out, err = cmd.Output()
		err = withStderr(err)
		if err == nil || time.Since(start) < retryTimeout && strings.Contains(err.Error(), "kex_exchange_identification") {
			return err
		}
		return testbed.Permanent(err)
	})
	if err != nil {
		return string(out), fmt.Errorf("run %q: %w\n%s", script, err, tail(out))
	}
	return string(out), nil
}

// upload copies a local file to the machine.
func (v *vm) upload(ctx context.Context, file, mode, dest string) error {
	f, err := os.Open(file)
	if err != nil {
		return fmt.Errorf("copy: %w", err)
	}
	defer f.Close()
	if _, err := v.runScript(ctx, f, "sudo -A install -D --mode="+mode+" /dev/stdin "+dest); err != nil {
		return fmt.Errorf("copy %s: %w", file, err)
	}
	return nil
}

// waitUp waits until the machine is up, with no failed unit.
func (v *vm) waitUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	err := testbed.Until(ctx, "the machine to boot", func() error {
		select {
		case <-v.done:
			return testbed.Permanent(errors.New("QEMU has ended"))
		default:
		}
		state, err := v.runScript(ctx, nil, "systemctl is-system-running --wait || systemctl --failed --plain --no-legend")
		if err != nil {
			return err
		}
		if strings.TrimSpace(state) != "running" {
			return testbed.Permanent(fmt.Errorf("it is up, with failed units: %s", state))
		}
		return nil
	})
	if err != nil {
		console, _ := os.ReadFile(v.console())
		return fmt.Errorf("%w\n%s", err, tail(console))
	}
	return nil
}
