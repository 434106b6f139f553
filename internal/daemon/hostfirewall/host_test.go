package hostfirewall

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/base/host"
	"pgha/internal/host/firewall"
	"pgha/internal/model/config"
)

const procTCP = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:0016 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 24561 1 0000000000000000 100 0 0 10 0
   1: 0100000A:0016 0700090A:C350 01 00000000:00000000 02:000A7D1E 00000000     0        0 31077 4 0000000000000000 20 4 29 10 -1
   2: 0100007F:0016 0100007F:C351 01 00000000:00000000 02:000A7D1E 00000000     0        0 31078 4 0000000000000000 20 4 29 10 -1
   3: 0100000A:094C 0200000A:C352 01 00000000:00000000 00:00000000 00000000   112        0 99 1 0000000000000000 20 0 0 10 -1
   4: 0100000A:0016 0800090A:C350 06 00000000:00000000 03:00000F2E 00000000     0        0 0 3 0000000000000000
   broken
`

const procTCP6 = `  sl  local_address                         remote_address                        st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: B80D0120000000000000000001000000:0016 B80D0120000000000000000007000000:C350 01 00000000:00000000 02:000A7D1E 00000000     0        0 31079 4 0000000000000000 20 4 29 10 -1
   1: 0000000000000000FFFF00000100000A:0016 0000000000000000FFFF00000900090A:C350 01 00000000:00000000 02:000A7D1E 00000000     0        0 31080 4 0000000000000000 20 4 29 10 -1
`

const procUDP = `   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops
  1: 00000000:CA6C 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 24570 2 0000000000000000 0
  2: 0100007F:0143 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 24571 2 0000000000000000 0
  3: 0100000A:9C40 0800080A:0035 01 00000000:00000000 00:00000000 00000000   101        0 24572 2 0000000000000000 0
`

func TestListeningPorts(t *testing.T) {
	got := append(listeningPorts("udp", host.ParseSockets([]byte(procUDP))), listeningPorts("tcp", host.ParseSockets([]byte(procTCP)))...)
	if want := []listeningPort{{"udp", 51820}, {"tcp", 22}}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestParseSockets(t *testing.T) {
	sockets := append(host.ParseSockets([]byte(procTCP)), host.ParseSockets([]byte(procTCP6))...)
	if len(sockets) != 7 {
		t.Fatalf("%d sockets: %+v", len(sockets), sockets)
	}
	if s := sockets[0]; s.State != host.SocketListening || s.Local != netip.MustParseAddrPort("0.0.0.0:22") || s.Inode != 24561 {
		t.Errorf("the listening socket is %+v", s)
	}
	// Only established connections from other hosts count, in either address family.
	for port, want := range map[uint16][]string{22: {"10.9.0.7", "10.9.0.9", "2001:db8::7"}, 2380: {"10.0.0.2"}, 80: nil} {
		got := config.Strings(remoteAddrs(sockets, []uint16{port}))
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("peers on port %d: %s", port, diff)
		}
	}
}

func TestDecideSSHPorts(t *testing.T) {
	sockets := host.ParseSockets([]byte(procTCP)) // has a listener on port 22
	failed := errors.New("bad configuration option")
	for _, c := range []struct {
		name        string
		detected    sshDetection
		known, want []uint16
		wantErr     string
	}{
		{"between a change of its configuration and its reload", sshDetection{ports: []uint16{2222}}, []uint16{22}, []uint16{22, 2222}, ""},
		{"it has moved", sshDetection{ports: []uint16{2222}}, []uint16{2022}, []uint16{2222}, ""},
		{"the first look", sshDetection{ports: []uint16{2222}}, nil, []uint16{2222}, ""},
		{"twice", sshDetection{ports: []uint16{22, 22}}, []uint16{22}, []uint16{22}, ""},
		{"no sshd", sshDetection{}, nil, []uint16{22}, ""},
		{"no sshd any more", sshDetection{}, []uint16{2222}, []uint16{2222}, ""},
		{"sshd -T fails", sshDetection{err: failed}, []uint16{2222}, []uint16{2222},
			"cannot read sshd's ports: bad configuration option; keeping 2222"},
		{"sshd -T fails at the first look", sshDetection{err: failed}, nil, []uint16{22}, "keeping 22"},
		{"sshd -T fails, and a socket is found", sshDetection{ports: []uint16{2200}, err: failed},
			[]uint16{2222}, []uint16{2200, 2222}, "keeping 2200, 2222"},
		{"a port of pgha's", sshDetection{ports: []uint16{2222, 8432}}, []uint16{8432}, []uint16{2222}, ""},
		{"a port of pgha's alone", sshDetection{ports: []uint16{8432}}, []uint16{2222}, []uint16{2222}, ""},
	} {
		got, err := decideSSHPorts(c.detected, c.known, []uint16{5432, 8432}, sockets)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
		if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("%s: told %v, want %q", c.name, err, c.wantErr)
		}
	}
}

func TestHasNewLogin(t *testing.T) {
	sockets, ssh := host.ParseSockets([]byte(procTCP)), []uint16{22}
	p := firewall.Policy{Mode: config.FirewallHost, SSH: ssh, Managers: parsePrefixes("10.9.0.0/16")}
	graceOnly := p
	graceOnly.Managers, graceOnly.Live = parsePrefixes("10.8.0.0/16"), parseAddrs("10.9.0.7")
	for _, c := range []struct {
		name   string
		before []string
		p      firewall.Policy
		want   bool
	}{
		{"a new session", nil, p, true},
		{"one of before", sshSessions(sockets, ssh), p, false},
		{"one that is let in for a while", nil, graceOnly, false},
	} {
		if got := hasNewLogin(sockets, ssh, c.before, c.p); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

func TestParseSSHDPorts(t *testing.T) {
	out := "port 22\nport 2222\naddressfamily any\nlistenaddress [::]:22\nlistenaddress 10.0.0.1:2022\nlistenaddress 0.0.0.0:2222\nusepam yes\nport none\n"
	if diff := cmp.Diff([]uint16{22, 2022, 2222}, parseSSHDPorts([]byte(out))); diff != "" {
		t.Error(diff)
	}
}

func TestSSHConnection(t *testing.T) {
	t.Setenv("SSH_CONNECTION", "fe80::7%eth0 50000 fe80::1%eth0 2222")
	a, port, ok := parseSSHConnection(host.SSHConnection())
	if !ok || port != 2222 || a != netip.MustParseAddr("fe80::7") {
		t.Errorf("%v %d %v", a, port, ok)
	}
	for _, s := range []string{"", "10.0.0.1 1 10.0.0.2", "somebody 1 10.0.0.2 22", "10.0.0.1 1 10.0.0.2 many"} {
		if _, _, ok := parseSSHConnection(s); ok {
			t.Errorf("%q is taken for a session", s)
		}
	}
}
