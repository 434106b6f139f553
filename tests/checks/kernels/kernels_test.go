//go:build full && extended

package kernels

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

// packages are those whose tests depend on the kernel's networking.
var packages = []string{"internal/gate/kernel", "internal/host/firewall", "internal/host/floatip"}

// kernels are named in docs/reference/tested.md.
var kernels = []struct{ version, suite string }{{"6.1", "bookworm"}, {"6.12", "trixie"}}

const kernelArguments = "console=ttyS0 quiet panic=-1 mitigations=off init_on_alloc=0" +
	" no_timer_check" + // that check fails on a busy host
	" norandmaps" // QEMU translates a program again for each address at which it is loaded

// guestName returns the name of a package's directory and results in the guest.
func guestName(name string) string { return strings.ReplaceAll(name, "/", "-") }

func TestDebianKernels(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Fatal("the guest runs this machine's programs on an amd64 kernel: use an amd64 machine, or EXCEPT=kernels")
	}
	root := buildRoot(t)
	for _, kernel := range kernels {
		t.Run(kernel.version, func(t *testing.T) {
			image, moduleDir := downloadKernel(t, kernel.suite)
			results := runGuest(t, image, buildInitramfs(t, root, moduleDir))
			release := readResult(t, results, "release")
			if !strings.HasPrefix(release, kernel.version+".") {
				t.Fatalf("the guest ran Linux %s, want %s", release, kernel.version)
			}
			for _, name := range packages {
				checkPackage(t, results, name, release)
			}
		})
	}
}

// checkPackage fails with the package's whole output, in which the runner also finds safety violations.
func checkPackage(t *testing.T, results, name, release string) {
	status := readResult(t, results, guestName(name)+".status")
	output := readResult(t, results, guestName(name)+".log")
	passed := strings.Count(output, "\n--- PASS: ")
	if status != "0" || passed == 0 {
		t.Errorf("%s on Linux %s: exit status %s, %d tests passed:\n%s", name, release, status, passed, output)
		return
	}
	t.Logf("%s on Linux %s: %d tests passed", name, release, passed)
}

// runGuest boots a kernel, waits until the guest has powered off, and returns the directory with the results of init.sh.
func runGuest(t *testing.T, image, initramfs string) string {
	ctx, cancel := context.WithTimeout(t.Context(), 45*time.Minute)
	defer cancel()
	dir := t.TempDir()
	cmd := exec.CommandContext(ctx, "qemu-system-x86_64", "-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-m", "1024",
		// Only with two processors can a packet meet a change of the rules. They share a thread: on a busy host, one would
		// otherwise spin while it waits for the other.
		"-accel", "tcg,thread=single", "-smp", "2",
		"-kernel", image, "-initrd", initramfs, "-append", kernelArguments,
		"-serial", "file:console", "-serial", "file:results.tar")
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("run QEMU: %v\n%s", errors.Join(err, ctx.Err()), out)
	}
	if err != nil || readResult(t, dir, "results.tar") == "" {
		t.Fatalf("the guest did not finish:\n%s", readResult(t, dir, "console"))
	}
	run(t, dir, "tar", "--extract", "--file", "results.tar")
	return dir
}

func readResult(t *testing.T, results, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(results, name))
	must.Succeed(t, err)
	return strings.TrimSpace(string(text))
}
