//go:build full

package firewall

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/wait"
)

func TestJoinLimitIsPerSource(t *testing.T) {
	for _, mode := range []string{ModePorts, ModeHost} {
		t.Run(mode, func(t *testing.T) {
			server, client := newVethPair(t)
			startEchoServer(t, server, 8432)
			f := newFirewall(t, server)
			p := hostPolicy()
			p.Mode, p.JoinOpen = mode, true
			mustApply(t, f, p)
			send := newSegmentSender(t, client, 8432, flagSYN) // from the first address, a member's
			p.Members = addrs(server4, server6)
			mustApply(t, f, p)
			defer sendUntilStopped(send)()
			wait.Until(t, "the flood is over its limit", func() bool { return droppedPackets(t, f, counterJoin) > 1000 })
			for range 5 {
				conn, err := dial(t, client, outsider4, server4, 8432, 30*time.Second)
				if err == nil {
					err = roundTrip(conn, 30*time.Second)
				}
				if err != nil {
					t.Errorf("another source while one floods: %v", err)
				}
			}
		})
	}
	t.Run("IPv6", func(t *testing.T) {
		server, client := newVethPair(t)
		startEchoServer(t, server, 8432)
		f := newFirewall(t, server)
		p := hostPolicy()
		p.JoinOpen, p.Members = true, addrs(server4, server6)
		mustApply(t, f, p)
		// Add a second /64, which does not flood.
		runCommand(t, server, "ip", "addr", "add", "fd00:a::1/64", "dev", "eth0", "nodad")
		runCommand(t, client, "ip", "addr", "add", "fd00:a::2/64", "dev", "eth0", "nodad")
		over := func() bool {
			for _, from := range []string{member6, outsider6} { // two hosts of one network
				c, _ := dial(t, client, from, server6, 8432, 20*time.Millisecond)
				if c != nil {
					_ = c.Close()
				}
			}
			return droppedPackets(t, f, counterJoin) > 0
		}
		wait.Until(t, "one network is over its limit", over)
		if _, err := dial(t, client, "fd00:a::2", "fd00:a::1", 8432, 30*time.Second); err != nil {
			t.Errorf("another network while one is over its limit: %v", err)
		}
		if list := nft(t, server, "", "list", "set", "inet", "pgha", "joining6"); !strings.Contains(list, "fd00:9:: ") &&
			!strings.Contains(list, "fd00:9::,") {
			t.Errorf("the network is not kept as a whole:\n%s", list)
		}
		if ok, err := f.InSync(context.Background()); !ok || err != nil {
			t.Errorf("with sources of the kernel's: in sync %v, error %v", ok, err)
		}
	})
}

func TestPortScanSeesOnlyAllowedPorts(t *testing.T) {
	const otherPort = 8080
	for _, tc := range []struct {
		mode string
		open []string
	}{{ModePorts, []string{"22/tcp", "8080/tcp"}}, {ModeHost, nil}} {
		t.Run(tc.mode, func(t *testing.T) {
			server, client := newVethPair(t)
			startEchoServer(t, server, append(testPorts.Numbers(), 22, otherPort)...)
			f := newFirewall(t, server)
			p := hostPolicy()
			p.Mode = tc.mode
			scan := func(args ...string) []string {
				var open []string
				args = append([]string{"nmap", "-n", "-Pn", "--max-retries", "3", "-e", "eth0", "-T4"}, args...)
				for line := range strings.Lines(runCommand(t, client, args...)) {
					if f := strings.Fields(line); len(f) > 1 && f[1] == "open" {
						open = append(open, f[0])
					}
				}
				return open
			}
			ports := "22,2379,2380,5432,5433,5442,8008,8080,8404,8405,8432,9100"
			// Without the firewall the scan sees the ports, which shows that the test can fail.
			if got := scan("-sS", "-S", outsider4, "-p", ports, server4); len(got) != len(testPorts.all())+2 {
				t.Fatalf("without a firewall nmap sees %v", got)
			}
			mustApply(t, f, p)
			for to, from := range map[string]string{server4: outsider4, server6: "fd00:9::3"} {
				args := []string{"-sS", "-S", from, "-p", ports}
				if to == server6 {
					args = append(args, "-6")
				}
				got := scan(append(args, to)...)
				want := tc.open
				if tc.mode == ModeHost && to == server6 {
					want = nil // 9100 is allowed but has no listener
				}
				if strings.Join(got, " ") != strings.Join(want, " ") {
					t.Errorf("nmap from %s sees %v, want %v", from, got, want)
				}
			}
		})
	}
}

// TestDropLogIsRateLimited reads the kernel log, to which only the initial namespace writes by default.
func TestDropLogIsRateLimited(t *testing.T) {
	kmsg, err := os.OpenFile("/dev/kmsg", os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = kmsg.Close() }()
	if _, err := kmsg.Seek(0, 2); err != nil {
		t.Fatal(err)
	}
	server, client := newVethPair(t)
	f := newFirewall(t, server)
	p := hostPolicy()
	p.Log = true
	mustApply(t, f, p)
	send := newSegmentSender(t, client, 8089, flagSYN)
	var sent uint64
	var lines int
	wait.Until(t, "a dropped packet is logged", func() bool {
		// This sysctl is machine-wide. Set it on every attempt and leave it on, because a concurrent test may reset it or depend on it.
		if err := os.WriteFile("/proc/sys/net/netfilter/nf_log_all_netns", []byte("1"), 0o644); err != nil {
			t.Fatal(err)
		}
		for range 500 {
			send()
		}
		sent += 500
		wait.Until(t, "they are dropped", func() bool { return droppedPackets(t, f, counterHost) >= sent })
		lines += countLoggedDrops(kmsg)
		return lines > 0
	})
	lines += countLoggedDrops(kmsg)
	if uint64(lines) > sent/2 {
		t.Errorf("%d of %d packets were logged", lines, sent)
	}
}

// countLoggedDrops counts the new log lines about the test's packets.
func countLoggedDrops(kmsg *os.File) int {
	n := 0
	b := make([]byte, 8192) // a read gives one line
	_ = kmsg.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	for {
		k, err := kmsg.Read(b)
		if err != nil {
			return n
		}
		if line := string(b[:k]); strings.Contains(line, LogPrefix+"IN=eth0 ") && strings.Contains(line, " DPT=8089 ") {
			n++
		}
	}
}
