//go:build integration || full

package priority

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/wait"
)

func allThreadsRaised() bool {
	tasks, err := os.ReadDir("/proc/self/task")
	for _, task := range tasks {
		tid, _ := strconv.Atoi(task.Name())
		if attr, err := unix.SchedGetAttr(tid, 0); err == nil && attr.Nice != Nice {
			return false
		}
	}
	return err == nil
}

func TestChildrenDoNotInheritPriority(t *testing.T) {
	if sid, _ := unix.Getsid(0); sid != os.Getpid() { // run again as a session leader, like a service
		cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	var raiser Raiser
	raiseIfDue := func() bool {
		if raiser.IsDue() {
			if err := raiser.Raise(); err != nil {
				t.Fatal(err)
			}
		}
		return allThreadsRaised()
	}
	wait.Until(t, "raised threads", raiseIfDue)
	startThreads(threadCount() + 5)
	wait.Until(t, "new threads to be raised", raiseIfDue)
	wait.Until(t, "a raised autogroup, if the kernel has autogroups", func() bool {
		group, err := os.ReadFile("/proc/self/autogroup")
		return errors.Is(err, fs.ErrNotExist) || sessionRaised.Load() && strings.HasSuffix(string(group), "nice -15\n")
	})
	child := exec.CommandContext(t.Context(), "sh", "-c", "nice; cat /proc/self/autogroup || echo nice 0")
	LeaveSession(child)
	if out, err := child.Output(); !strings.HasPrefix(string(out), "0\n") || !strings.HasSuffix(string(out), "nice 0\n") {
		t.Errorf("the child has the priority %q (%v), want nice 0 for its thread and its autogroup", out, err)
	}
}
