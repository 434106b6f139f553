//go:build full

package lab

import (
	"bufio"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgha/internal/base/procstat"
	"pgha/tests/kit/must"
)

func TestNetworkFaults(t *testing.T) {
	l := newLab(t, "aa", "bb", "cc")
	for _, h := range l.Hosts() {
		startEcho(t, h)
	}
	checkReachability(t, l, "at first")

	old, err := l.Host("aa").Dial(testCtx(t), "tcp", "bb:"+echoPort)
	must.Succeed(t, err)
	defer old.Close()
	must.Succeed(t, exchange(old, "before", waitTimeout))

	must.Succeed(t, l.Cut("bb", "aa"))
	must.Succeed(t, l.Cut("aa", "bb")) // again, the other way round
	checkReachability(t, l, "cut", "aa>bb", "bb>aa")
	if err := exchange(old, "during", silenceTimeout); !isTimeout(err) {
		t.Errorf("old connection over a cut link: %v, want silence", err)
	}
	must.Succeed(t, l.Heal("aa", "bb"))
	must.Succeed(t, expect(old, "during", waitTimeout)) // TCP retransmits
	checkReachability(t, l, "healed")

	must.Succeed(t, l.Cut("aa", Clients))
	checkReachability(t, l, "clients cut", Clients+">aa")
	must.Succeed(t, l.Isolate("aa"))
	checkReachability(t, l, "isolated", Clients+">aa", "aa>bb", "aa>cc", "bb>aa", "cc>aa")
	must.Succeed(t, l.Rejoin("aa"))
	checkReachability(t, l, "rejoined", Clients+">aa")
	must.Succeed(t, l.Heal(Clients, "aa"))
	checkReachability(t, l, "all healed")

	for _, err := range []error{l.Cut("aa", "nobody"), l.Cut("aa", "aa"), l.Isolate("nobody"), l.Isolate(Clients)} {
		if err == nil {
			t.Error("a bad name was taken")
		}
	}
	if _, err := l.Dial(testCtx(t), "tcp", "example.com:80"); err == nil {
		t.Error("dialled a name from outside the lab")
	}
}

// namespaceRef is a reference to a namespace from a thread or from an open file of this process. The namespace ID alone is
// ambiguous: the kernel may reuse it for another test.
type namespaceRef struct {
	namespace, holder string
	startTime         uint64 // in clock ticks
}

// namespaceRefs lists the references to all network, mount and PID namespaces.
func namespaceRefs(t *testing.T) map[namespaceRef]bool {
	t.Helper()
	seen := map[namespaceRef]bool{}
	for _, pattern := range []string{"/proc/[0-9]*/task/*/ns/net", "/proc/[0-9]*/task/*/ns/mnt",
		"/proc/[0-9]*/task/*/ns/pid", "/proc/self/fd/*"} {
		paths, err := filepath.Glob(pattern)
		must.Succeed(t, err)
		for _, path := range paths {
			u := namespaceRef{holder: path}
			if thread, err := strconv.Atoi(filepath.Base(filepath.Dir(filepath.Dir(path)))); err == nil {
				st, err := procstat.Read(thread)
				if err != nil {
					continue // the thread just exited
				}
				u.startTime = st.Started
			}
			if u.namespace, err = os.Readlink(path); err == nil {
				seen[u] = true
			}
		}
	}
	return seen
}

func TestCloseLeavesNothing(t *testing.T) {
	earlierMounts, readErr := os.ReadFile("/proc/self/mounts") // with SYSTEM, the cache and the repository are among them
	must.Succeed(t, readErr)
	ctx := testCtx(t)
	l := newLab(t, "aa", "bb")
	_, err := l.AddHost(ctx, "cc", HostOptions{TmpfsBytes: 1 << 20})
	must.Succeed(t, err)
	a := l.Host("aa")
	_, err = a.Run(ctx, "sh", "-c", "setsid sleep 100000 >/dev/null 2>&1 &")
	must.Succeed(t, err)
	client := l.Command(ctx, "sh", "-c", "setsid sleep 100003 >/dev/null 2>&1 & echo $!")
	out, err := client.Output()
	must.Succeed(t, err)
	clientPID := strings.TrimSpace(string(out))

	var labNamespaces []string
	for _, path := range []string{l.SwitchPath(), strings.TrimSuffix(l.SwitchPath(), "net") + "mnt",
		fmt.Sprintf("/proc/%d/ns/net", a.PID()), fmt.Sprintf("/proc/%d/ns/mnt", a.PID()), fmt.Sprintf("/proc/%d/ns/pid", a.PID())} {
		ns, err := os.Readlink(path)
		must.Succeed(t, err)
		labNamespaces = append(labNamespaces, ns)
	}
	before := namespaceRefs(t)
	maps.DeleteFunc(before, func(u namespaceRef, _ bool) bool { return !slices.Contains(labNamespaces, u.namespace) })
	for _, ns := range labNamespaces {
		if !slices.ContainsFunc(slices.Collect(maps.Keys(before)), func(u namespaceRef) bool { return u.namespace == ns }) {
			t.Fatalf("namespace %s is not seen", ns)
		}
	}
	must.Succeed(t, l.Close())
	must.Succeed(t, l.Close())
	eventually(t, "end of the namespaces", func() error {
		for u := range namespaceRefs(t) {
			if before[u] {
				return fmt.Errorf("%s is still used by %s", u.namespace, u.holder)
			}
		}
		return nil
	})
	if _, err := os.Stat("/proc/" + clientPID + "/ns/net"); err == nil {
		t.Error("a client survived")
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	must.Succeed(t, err)
	for mount := range strings.Lines(string(mounts)) {
		if strings.Contains(mount, "pgha") && !strings.Contains(string(earlierMounts), mount) {
			t.Errorf("a mount is left: %s", mount)
		}
	}
	if _, err := l.AddHost(ctx, "dd", HostOptions{}); err == nil {
		t.Error("added a host to a closed lab")
	}
	if err := a.PowerOn(ctx); err == nil {
		t.Error("powered on a host of a closed lab")
	}
}

func TestDeadOwnerLeavesNothing(t *testing.T) {
	ctx := testCtx(t)
	self, err := os.Executable()
	must.Succeed(t, err)
	dir := t.TempDir()
	owner := exec.Command(self)
	owner.Env = append(os.Environ(), helperEnv+"=owner", "LAB_TEST_DIR="+dir)
	owner.Stderr = t.Output()
	stdout, err := owner.StdoutPipe()
	must.Succeed(t, err)
	must.Succeed(t, owner.Start())
	line, err := bufio.NewReader(stdout).ReadString('\n')
	kerr := owner.Process.Kill()
	_ = owner.Wait()
	must.Succeed(t, err)
	must.Succeed(t, kerr)
	pids := strings.Fields(line)
	if len(pids) < 3 {
		t.Fatalf("the owner said %q", line)
	}
	alive := func(pid string) bool {
		_, err := os.Readlink("/proc/" + pid + "/ns/net") // a zombie has none
		return err == nil
	}
	eventually(t, "death of the host", func() error {
		if i := slices.IndexFunc(pids[1:], alive); i >= 0 {
			return fmt.Errorf("process %s lives", pids[1+i])
		}
		return nil
	})
	awaitNoLoopDevice(t, dir)
	if _, err := New(ctx, Options{Dir: ""}); err == nil {
		t.Error("made a lab without a directory")
	}
	newLab(t) // cleans up, unless another lab already did
	if alive(pids[0]) {
		t.Error("the client of a dead lab lives")
	}
}
