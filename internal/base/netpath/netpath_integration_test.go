//go:build integration || full

package netpath

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// listen returns a server that never accepts, like a hung one. Its kernel drops the segments above limit bytes.
// Some kernels let only root attach such a filter to a TCP socket.
func listen(t *testing.T, limit uint32) *net.TCPListener {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must.Succeed(t, err)
	t.Cleanup(func() { _ = l.Close() })
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_LEN},
		{Code: unix.BPF_JMP | unix.BPF_JGT | unix.BPF_K, K: limit, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K},
		{Code: unix.BPF_RET | unix.BPF_K, K: limit},
	}
	raw, err := l.SyscallConn()
	must.Succeed(t, err)
	must.Succeed(t, raw.Control(func(fd uintptr) {
		program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		must.Succeed(t, unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, program))
	}))
	return l
}

func TestProbe(t *testing.T) {
	t.Setenv("GODEBUG", "multipathtcp=0") // such a listener takes no filter
	for name, tc := range map[string]struct {
		limit          uint32
		connect, probe State
	}{
		"hung server":       {1 << 16, Open, Open},
		"stopped server":    {1 << 16, Refused, Refused},
		"blocked port":      {0, Silent, Silent},
		"tunnel":            {1400, Open, DropsLarge},
		"short jumbo frame": {8500, Open, DropsLarge},
	} {
		t.Run(name, func(t *testing.T) {
			l := listen(t, tc.limit)
			if tc.connect == Refused {
				must.Succeed(t, l.Close())
			}
			wait.Until(t, "the state "+string(tc.probe), func() bool {
				return Connect(t.Context(), l.Addr().String()) == tc.connect && Probe(t.Context(), l.Addr().String()) == tc.probe
			})
		})
	}
}
