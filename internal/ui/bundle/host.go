package bundle

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/host"
	"pgha/internal/base/run"
	"pgha/internal/model/config"
	"pgha/systemd"
)

var reportedPackages = []string{"postgresql*", "patroni", "python3-etcd", "haproxy", "nftables", "systemd", "linux-image-*", "python3"}

func hostFiles(p config.Paths) []File {
	return []File{
		{"host.txt", "the machine: system, memory, load, disks, addresses, clock",
			func(context.Context) ([]byte, error) { return describeHost(p), nil }},
		{"packages.txt", "versions of the relevant packages", commandOutput("dpkg-query",
			append([]string{"-W", "-f", "${db:Status-Abbrev} ${Package} ${Version}\n"}, reportedPackages...)...)},
		{"unit.txt", "pgha's unit: state, file and drop-ins", describeUnit},
		{"systemd.txt", "systemd's messages about pgha: starts, crashes, watchdog",
			commandOutput("journalctl", "--no-pager", "--quiet", "--output=short-iso-precise", "--lines=1000", "UNIT="+systemd.UnitName)},
		{"kernel.txt", "the kernel's warnings: memory, disks, network", commandOutput("journalctl", "--no-pager", "--quiet",
			"--output=short-iso-precise", "--lines=1000", "--dmesg", "--priority=warning")},
		{"nftables.txt", "all nftables rules, including the fencing gate", commandOutput("nft", "list", "ruleset")},
		{"files.txt", "pgha's files, with owners, modes and sizes", func(context.Context) ([]byte, error) { return listFiles(p) }},
	}
}

// commandOutput returns a collector that runs a host command, for data that no library provides.
func commandOutput(name string, args ...string) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		out, err := run.Output(ctx, name, args...)
		if err != nil && out == "" { // dpkg-query fails if any package is missing
			return nil, fmt.Errorf("run %s: %w", name, err)
		}
		if out == "" {
			return []byte("(nothing)\n"), nil
		}
		return []byte(out), nil
	}
}

// describeHost summarizes the host from kernel files, without running commands.
func describeHost(p config.Paths) []byte {
	var b bytes.Buffer
	section := func(name, text string) { fmt.Fprintf(&b, "== %s\n%s\n\n", name, strings.TrimSpace(text)) }
	name, err := os.Hostname()
	if err != nil {
		name = err.Error()
	}
	section("system", fmt.Sprintf("%s, %s, %d CPUs", name, host.LocalSystem().Name, host.CPUs()))
	for _, path := range []string{"/proc/version", "/proc/uptime", "/proc/loadavg", "/proc/pressure/cpu",
		"/proc/pressure/io", "/proc/pressure/memory", "/proc/meminfo", "/proc/mounts"} {
		data, err := os.ReadFile(path)
		if err != nil {
			data = []byte(err.Error())
		}
		section(path, string(data))
	}
	var disks strings.Builder
	for _, dir := range []string{"/", p.Lib, filepath.Join(p.Lib, "postgres"), p.Log} {
		free, total, err := host.DiskFree(dir)
		if err != nil {
			fmt.Fprintf(&disks, "%s: %v\n", dir, err)
			continue
		}
		fmt.Fprintf(&disks, "%s: %s free of %s\n", dir, config.FormatBytes(free), config.FormatBytes(total))
	}
	section("disks", disks.String())
	section("addresses", describeInterfaces())
	section("clock", describeClock())
	return b.Bytes()
}

func describeInterfaces() string {
	all, err := net.Interfaces()
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	for _, i := range all {
		addrs, err := i.Addrs()
		fmt.Fprintf(&b, "%s mtu %d %s %v", i.Name, i.MTU, i.Flags, addrs)
		if err != nil {
			fmt.Fprintf(&b, " %v", err)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// describeClock returns the time and the kernel's synchronization status.
func describeClock() string {
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	now := time.Now()
	text := fmt.Sprintf("%s (%s)", now.UTC().Format(time.RFC3339Nano), now.Format("MST -0700"))
	switch {
	case err != nil:
		return text + ": synchronization status unknown: " + err.Error()
	case state == unix.TIME_ERROR || t.Status&unix.STA_UNSYNC != 0:
		return text + ": NOT synchronized by a time service"
	}
	return fmt.Sprintf("%s: synchronized, maximum error %s", text, time.Duration(t.Maxerror)*time.Microsecond)
}

func describeUnit(ctx context.Context) ([]byte, error) {
	var b bytes.Buffer
	st, err := systemd.State(ctx)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(&b, "%+v\n", st)
	dropIns, err := filepath.Glob(systemd.UnitPath + ".d/*.conf")
	if err != nil {
		return nil, err
	}
	for _, path := range append([]string{systemd.UnitPath}, dropIns...) {
		data, err := os.ReadFile(path)
		if err != nil {
			data = []byte(err.Error())
		}
		fmt.Fprintf(&b, "\n== %s\n%s", path, data)
	}
	return b.Bytes(), nil
}

// listFiles lists pgha's files two directories deep. Deeper files belong to the databases.
func listFiles(p config.Paths) ([]byte, error) {
	var b bytes.Buffer
	for _, top := range []string{p.Etc, p.Lib, p.Log, p.Run} {
		err := filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				fmt.Fprintf(&b, "%s: %v\n", path, err)
				return nil
			}
			info, err := d.Info()
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			if err != nil {
				return err
			}
			var st unix.Stat_t
			if err := unix.Lstat(path, &st); err != nil {
				return nil // deleted concurrently
			}
			fmt.Fprintf(&b, "%s %5d:%-5d %12d %s %s\n",
				info.Mode(), st.Uid, st.Gid, info.Size(), info.ModTime().UTC().Format(time.DateTime), path)
			if rel, err := filepath.Rel(top, path); err == nil && d.IsDir() && strings.Count(rel, "/") >= 2 {
				return fs.SkipDir
			}
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("list files: %w", err)
		}
	}
	return b.Bytes(), nil
}
