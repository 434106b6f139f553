//go:build integration || full

package lab

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/internal/base/poll"
	"pgha/tests/kit/must"
)

const testVolume = RootDisk + "/volume"

// newDiskLab returns two hosts with real disks, and checks at the end that their loop devices are free.
func newDiskLab(t *testing.T) (a, b *Host) {
	t.Helper()
	dir := t.TempDir()
	l, err := New(testCtx(t), Options{Dir: dir, RealDisks: true})
	must.Succeed(t, err)
	t.Cleanup(func() {
		must.Succeed(t, l.Close())
		awaitNoLoopDevice(t, dir)
	})
	for _, name := range []string{"aa", "bb"} {
		_, err := l.AddHost(testCtx(t), name, HostOptions{Volumes: []Volume{{Path: testVolume, Bytes: 512 << 20}}})
		must.Succeed(t, err)
	}
	return l.Host("aa"), l.Host("bb")
}

func awaitNoLoopDevice(t *testing.T, dir string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	paths, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	must.Succeed(t, err)
	for _, path := range paths {
		for strings.Contains(contentOf(path), dir) {
			if !poll.Sleep(ctx, pollInterval) {
				t.Fatalf("%s is still %s", path, contentOf(path))
			}
		}
	}
}

// contentOf returns "" for a missing file.
func contentOf(path ...string) string {
	data, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(data))
}

func TestPowerCutDiscardsUnsyncedWrites(t *testing.T) { checkPowerCut(t) }

func checkPowerCut(t *testing.T) {
	a, b := newDiskLab(t)
	// Any program on the machine can flush all disks just before a cut.
	for attempt := 1; !cutLosesWrites(t, a, b); attempt++ {
		if attempt == 10 {
			t.Fatal("unsynced writes survive every power cut")
		}
	}
	if got := contentOf(a.besideDir("before_power_cut"), "log/unsynced"); got != "lost" {
		t.Errorf("the saved log has %q", got)
	}

	must.Succeed(t, os.WriteFile(filepath.Join(a.Dir(), "lib/volume/offline"), []byte("kept"), 0o600))
	must.Succeed(t, a.PowerOn(testCtx(t)))
	must.Succeed(t, b.PowerOn(testCtx(t))) // holds a copy of the other host's mounts
	must.Succeed(t, a.Freeze())
	must.Succeed(t, a.PowerOff())
	must.Succeed(t, a.PowerOn(testCtx(t)))
	if got := contentOf(a.Path(testVolume), "offline"); got != "kept" {
		t.Errorf("a file written while the host was off has %q", got)
	}
}

// cutLosesWrites requires that synced writes survive a cut, and reports whether all others are lost.
func cutLosesWrites(t *testing.T, hosts ...*Host) bool {
	t.Helper()
	const script = `
		for dir; do cd $dir; rm -f unsynced; echo kept >synced; echo old >overwritten; sync synced overwritten .; done
		for dir; do cd $dir; echo lost >unsynced; echo new 1<>overwritten; done`
	for _, h := range hosts {
		must.Succeed(t, h.PowerOn(testCtx(t)))
		_, err := h.Run(testCtx(t), "sh", "-ec", script, "sh", "/etc/pgha", "/var/log/pgha", RootDisk, testVolume)
		must.Succeed(t, err)
	}
	must.Succeed(t, PowerOff(hosts...))
	allLost := true
	for _, h := range hosts {
		for _, dir := range []string{"etc", "log", "lib", "lib/volume"} {
			if got := contentOf(h.Dir(), dir, "synced"); got != "kept" {
				t.Fatalf("the synced file in %s of %s has %q", dir, h.Name(), got)
			}
			if contentOf(h.Dir(), dir, "unsynced") != "" || contentOf(h.Dir(), dir, "overwritten") != "old" {
				t.Logf("unsynced writes in %s of %s have survived", dir, h.Name())
				allLost = false
			}
		}
	}
	return allLost
}

func TestFailedDisks(t *testing.T) {
	t.Setenv(FileSystemEnv, "ext4")
	checkFailedDisks(t, (*Host).FailDisk, unix.EIO)
	checkFailedDisks(t, (*Host).MakeDiskReadOnly, unix.EROFS)
}

func checkFailedDisks(t *testing.T, fail func(*Host, string) error, want error) {
	t.Helper()
	a, b := newDiskLab(t)
	for _, path := range []string{testVolume, RootDisk} {
		write := func(h *Host) error { return os.WriteFile(h.Path(path+"/file"), []byte("text"), 0o600) }
		must.Succeed(t, fail(a, path))
		if err := write(a); !errors.Is(err, want) {
			t.Errorf("a write to %s gives %v, want %v", path, err, want)
		}
		must.Succeed(t, write(b))
		must.Succeed(t, a.PowerOff())
		must.Succeed(t, a.PowerOn(testCtx(t)))
		must.Succeed(t, write(a))
	}
}

// The foreign file system belongs to this test too, so that a broken guard harms nothing else.
func TestDiskFaultsRefuseForeignFileSystem(t *testing.T) {
	a, b := newDiskLab(t)
	for _, fail := range []func(string) error{a.disks[0].shutDown, a.disks[0].raiseError} {
		if err := fail(b.Dir()); !errors.Is(err, errForeignFileSystem) {
			t.Errorf("a fault on another host's disk gives %v", err)
		}
	}
	must.Succeed(t, os.WriteFile(filepath.Join(b.Dir(), "file"), []byte("text"), 0o600))
}
