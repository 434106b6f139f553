package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/machine"
)

// The packages that Debian's installer adds to a minimal debootstrap for an SSH-only server, and the scanners.
var (
	stockPackages = []string{"?upgradable", "?priority(important)", "linux-image-cloud-amd64",
		"apparmor", "openssh-server", "sudo", "systemd-timesyncd", "libpam-systemd"}
	scannerPackages = []string{"openscap-scanner", "lynis"}
)

// hardeningPackages may be installed by pgha harden, in addition to machine.ExtraPackages.
var hardeningPackages = []string{"apt-show-versions", "apt-listchanges"}

//go:embed prepare.sh
var prepareScript string

//go:embed content.sh
var contentScript string

// image is a Debian disk with its kernel and the SSH key of the admin user.
type image struct{ Disk, Kernel, Initrd, Key string }

// makeImage builds a host image in dir.
func makeImage(ctx context.Context, dir string) (image, error) {
	var im image
	key := filepath.Join(dir, "key")
	if err := run(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key); err != nil {
		return im, fmt.Errorf("make key: %w", err)
	}
	base, err := machine.Root(ctx, slices.Concat(stockPackages, scannerPackages, machine.ExtraPackages, hardeningPackages)...)
	if err != nil {
		return im, err
	}
	root := filepath.Join(dir, "root")
	if err := run(ctx, "cp", "--archive", "--reflink=auto", base, root); err != nil {
		return im, fmt.Errorf("copy root file system: %w", err)
	}
	disk := filepath.Join(dir, "disk.img")
	args := slices.Concat([]string{"-c", prepareScript, "prepare", root, disk, key + ".pub"},
		stockPackages, machine.Packages, scannerPackages)
	cmd := exec.CommandContext(ctx, "/bin/sh", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	if out, err := cmd.CombinedOutput(); err != nil {
		return im, fmt.Errorf("install Debian: %w: %s", err, tail(out))
	}
	im = image{Disk: disk, Key: key, Kernel: filepath.Join(dir, "vmlinuz"), Initrd: filepath.Join(dir, "initrd.img")}
	for file, pattern := range map[string]string{im.Kernel: "vmlinuz-*", im.Initrd: "initrd.img-*"} {
		found, err := filepath.Glob(filepath.Join(root, "boot", pattern))
		if err != nil || len(found) != 1 {
			return im, fmt.Errorf("find %s: %w", pattern, errors.Join(err, fmt.Errorf("there are %d", len(found))))
		}
		if err := os.Rename(found[0], file); err != nil {
			return im, fmt.Errorf("take kernel: %w", err)
		}
	}
	if err := os.RemoveAll(root); err != nil {
		return im, fmt.Errorf("remove root file system: %w", err)
	}
	return im, nil
}

// fetchContent gets the scanner's rules for the release and their version.
func fetchContent(ctx context.Context, dir string) (file, version string, err error) {
	const keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"
	out, err := exec.CommandContext(ctx, "/bin/sh", "-c", contentScript, "content", dir, keyring).Output()
	if err != nil {
		return "", "", fmt.Errorf("download ssg-debian: %w", withStderr(err))
	}
	name, ok := map[string]string{"bookworm": "debian12", "trixie": "debian13"}[machine.Suite()]
	if !ok {
		return "", "", fmt.Errorf("no scan of Debian %s: set %s to bookworm or trixie", machine.Suite(), machine.SuiteEnv)
	}
	file = filepath.Join(dir, "content/usr/share/xml/scap/ssg/content/ssg-"+name+"-ds.xml")
	if _, err := os.Stat(file); err != nil {
		return "", "", fmt.Errorf("find content: %w", err)
	}
	return file, strings.TrimSpace(string(out)), nil
}
