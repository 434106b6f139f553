//go:build full

package lab

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

// The requested share of datagrams between hosts is lost; clients lose none.
func TestPacketLoss(t *testing.T) {
	const sent, batch = 500, 100 // a batch fits into a socket's buffer
	l := newLab(t, "aa", "bb")
	var pc net.PacketConn
	must.Succeed(t, l.Host("bb").InNetwork(func() (err error) {
		pc, err = net.ListenPacket("udp4", ":7001")
		return err
	}))
	defer pc.Close()
	lost := func(dial dialFunc) int {
		conn, err := dial(testCtx(t), "udp", "bb:7001")
		must.Succeed(t, err)
		defer conn.Close()
		got := 0
		for i := range sent {
			_, err := conn.Write([]byte("word"))
			must.Succeed(t, err)
			if (i+1)%batch != 0 {
				continue
			}
			must.Succeed(t, pc.SetReadDeadline(time.Now().Add(silenceTimeout)))
			for b := make([]byte, 10); ; got++ {
				if _, _, err := pc.ReadFrom(b); errors.Is(err, os.ErrDeadlineExceeded) {
					break
				} else if err != nil {
					t.Fatal(err)
				}
			}
		}
		return sent - got
	}
	must.Succeed(t, l.Lose(20))
	if n := lost(l.Host("aa").Dial); n < sent/10 || n > sent*3/10 {
		t.Errorf("%d of %d datagrams are lost, want about a fifth", n, sent)
	}
	if n := lost(l.Dial); n != 0 {
		t.Errorf("%d datagrams of a client are lost", n)
	}
	must.Succeed(t, l.Lose(0))
	if n := lost(l.Host("aa").Dial); n != 0 {
		t.Errorf("%d datagrams are lost after the end", n)
	}
}

func TestLimitCPU(t *testing.T) {
	l := newLab(t, "aa")
	a := l.Host("aa")
	if _, _, cgroupErr := ownCgroup("cpu"); cgroupErr != nil {
		if _, err := a.LimitCPU(0.1); err == nil || !strings.Contains(err.Error(), cgroupErr.Error()) {
			t.Errorf("a limit where there is none: %v, want %v", err, cgroupErr)
		}
		return
	}
	// One loop runs in a child process: the limit must cover descendants too.
	cmd := a.Command(testCtx(t), "sh", "-c", "while :; do :; done & while :; do :; done")
	start(t, cmd)
	eventually(t, "two loops", func() error {
		if procs, err := a.Processes(); err != nil || len(procs) != 3 {
			return fmt.Errorf("%d processes: %w", len(procs), err)
		}
		return nil
	})
	// cpuUsage measures the fraction of a core that the loops use, over 0.2 s of CPU time.
	cpuUsage := func() float64 {
		ticks := func() (sum int) {
			procs, err := a.Processes()
			must.Succeed(t, err)
			for _, p := range procs {
				field, err := statFields(fmt.Sprintf("/proc/%d/stat", p.PID))
				must.Succeed(t, err)
				for _, f := range field[11:13] {
					n, err := strconv.Atoi(f)
					must.Succeed(t, err)
					sum += n
				}
			}
			return sum
		}
		before, startedAt, now := ticks(), time.Now(), 0
		eventually(t, "0.2 s of a processor", func() error {
			if now = ticks(); now-before < 20 {
				return fmt.Errorf("%d ticks", now-before)
			}
			return nil
		})
		return float64(now-before) / 100 / time.Since(startedAt).Seconds()
	}
	// isUnlimited reports whether the host's processes are in this process's cgroup. Their CPU usage cannot show that, because it
	// depends on the machine's load.
	isUnlimited := func() bool {
		own, err := os.ReadFile("/proc/self/cgroup")
		must.Succeed(t, err)
		procs, err := a.Processes()
		must.Succeed(t, err)
		return !slices.ContainsFunc(procs, func(p Proc) bool {
			procCgroup, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", p.PID))
			must.Succeed(t, err)
			return !bytes.Equal(procCgroup, own)
		})
	}
	undo, err := a.LimitCPU(0.1)
	must.Succeed(t, err)
	if got := cpuUsage(); got > 0.15 || isUnlimited() {
		t.Errorf("with a tenth of a core it takes %.2f", got)
	}
	must.Succeed(t, undo())
	if !isUnlimited() {
		t.Error("the limit is not lifted from all processes")
	}
	undoSecond, err := a.LimitCPU(0.1)
	must.Succeed(t, err)
	must.Succeed(t, a.PowerOff())
	must.Succeed(t, undoSecond())
}

// Only the process that exceeds the limit is killed.
func TestLimitMemory(t *testing.T) {
	l := newLab(t, "aa")
	a := l.Host("aa")
	if _, _, cgroupErr := ownCgroup("memory"); cgroupErr != nil {
		if _, err := a.LimitMemory(1); err == nil || !strings.Contains(err.Error(), cgroupErr.Error()) {
			t.Errorf("a limit where there is none: %v, want %v", err, cgroupErr)
		}
		return
	}
	quiet, greedy :=
		a.Command(testCtx(t), "sleep", "infinity"), a.Command(testCtx(t), "sh", "-c", "ulimit -v 1000000; read go; exec tail /dev/zero")
	start(t, quiet)
	in, err := greedy.StdinPipe()
	must.Succeed(t, err)
	must.Succeed(t, greedy.Start())
	running := func(want ...string) func() error {
		return func() error {
			procs, err := a.Processes()
			if err != nil {
				return err
			}
			var names []string
			for _, p := range procs {
				names = append(names, p.Comm)
			}
			if slices.Sort(names); !slices.Equal(names, want) {
				return fmt.Errorf("%v run, want %v", names, want)
			}
			return nil
		}
	}
	eventually(t, "both", running("pgha-lab-init", "sh", "sleep"))
	undo, err := a.LimitMemory(64 << 20)
	must.Succeed(t, err)
	_, err = in.Write([]byte("go\n"))
	must.Succeed(t, err)
	if err := greedy.Wait(); err == nil || err.Error() != "exit status 137" {
		t.Errorf("it took what there is not: %v", err)
	}
	must.Succeed(t, running("pgha-lab-init", "sleep")())
	must.Succeed(t, undo())
}
