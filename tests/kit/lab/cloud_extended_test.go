//go:build full && extended

package lab

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/poll"
	"pgha/tests/kit/lab/clouddisk"
	"pgha/tests/kit/must"
)

func newCloudLab(t *testing.T, dir string) (a, b *Host) {
	t.Helper()
	l, err := New(testCtx(t), Options{Dir: dir, CloudDisks: true})
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, l.Close()) })
	for _, name := range []string{"aa", "bb"} {
		_, err := l.AddHost(testCtx(t), name, HostOptions{Volumes: []Volume{{Path: testVolume, Bytes: 512 << 20}}})
		must.Succeed(t, err)
	}
	return l.Host("aa"), l.Host("bb")
}

func dd(t *testing.T, h *Host, operands string) *exec.Cmd {
	return h.Command(testCtx(t), "sh", "-c", "cd "+RootDisk+" && dd "+operands)
}

const write20MB = "if=/dev/zero of=file bs=1MB count=20 conv=fsync"

// A busy machine makes everything slower, so there are only lower bounds.
func TestCloudDiskLimits(t *testing.T) {
	h, _ := newCloudLab(t, t.TempDir())
	for _, test := range []struct {
		limits   DiskLimits
		operands string
	}{
		{DiskLimits{BytesPerSecond: 20e6}, write20MB},
		{DiskLimits{BytesPerSecond: 20e6}, "if=file of=/dev/null bs=1MB"},
		{DiskLimits{IOPS: 75}, write20MB},
		{DiskLimits{IOPS: 200}, "if=file of=/dev/null bs=8k count=200 iflag=direct"},
		{DiskLimits{Latency: 20 * time.Millisecond}, "if=file of=/dev/null bs=8k count=50 iflag=direct"},
	} {
		h.LimitDisk(test.limits)
		must.Succeed(t, h.PowerOff()) // the limits must outlast it
		must.Succeed(t, h.PowerOn(testCtx(t)))
		start := time.Now()
		must.Succeed(t, dd(t, h, test.operands).Run())
		took := time.Since(start)
		t.Logf("%+v: dd %s took %s", test.limits, test.operands, took)
		if took < time.Second-clouddisk.Burst {
			t.Error("it must take a second")
		}
	}
}

func TestEvictCache(t *testing.T) {
	h, _ := newCloudLab(t, t.TempDir())
	must.Succeed(t, dd(t, h, write20MB).Run())
	must.Succeed(t, h.EvictCache())
	before := h.DiskUsage()
	must.Succeed(t, dd(t, h, "if=file of=/dev/null bs=1MB").Run())
	if read := h.DiskUsage().BytesRead - before.BytesRead; read < 15e6 { // the kernel may keep pages that it is working on
		t.Errorf("only %d bytes came from the disk", read)
	}
}

func TestStalledCloudDisk(t *testing.T) {
	a, b := newCloudLab(t, t.TempDir())
	for _, cutPower := range []bool{false, true} {
		resume := a.StallDiskRequests()
		ended := make(chan error, 1)
		go func() { ended <- dd(t, a, write20MB).Run() }()
		for range 3 {
			must.Succeed(t, dd(t, b, write20MB).Run())
		}
		if len(ended) > 0 {
			t.Fatalf("a write to the stalled disk has ended: %v", <-ended)
		}
		if cutPower {
			must.Succeed(t, a.PowerOff())
			t.Log("the interrupted write has ended:", <-ended)
		} else {
			resume()
			must.Succeed(t, <-ended)
		}
	}
	for attempt := 1; !cutLosesWrites(t, a, b); attempt++ {
		if attempt == 10 {
			t.Fatal("unsynced writes survive every power cut")
		}
	}
}

func TestCloudDiskEndsWithKilledOwner(t *testing.T) {
	const dirEnv = "PGHA_TEST_CLOUD_LAB"
	if dir := os.Getenv(dirEnv); dir != "" {
		h, _ := newCloudLab(t, dir)
		must.Succeed(t, dd(t, h, "if=/dev/zero of=file bs=1MB count=20").Run())
		h.StallDiskRequests()
		fmt.Println(filepath.Base(h.disks[0].loop.Name()))
		must.Succeed(t, dd(t, h, write20MB).Run())
		return
	}
	owner := exec.CommandContext(testCtx(t), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
	owner.Env = append(os.Environ(), dirEnv+"="+t.TempDir())
	out, err := owner.StdoutPipe()
	must.Succeed(t, err)
	must.Succeed(t, owner.Start())
	name, err := bufio.NewReader(out).ReadString('\n')
	must.Succeed(t, err)
	path := "/sys/block/" + strings.TrimSpace(name)
	device, err := os.Stat(path)
	must.Succeed(t, err)
	must.Succeed(t, owner.Process.Kill())
	_ = owner.Wait()
	for ctx := testCtx(t); poll.Sleep(ctx, pollInterval); {
		// Another lab may reuse the name, or take the device in the moment when it is free.
		now, err := os.Stat(path)
		if err != nil || !os.SameFile(device, now) || strings.HasSuffix(contentOf(path, "loop/backing_file"), ".img") {
			return
		}
	}
	t.Errorf("%s still exists", path)
}
