package host

import (
	"net/netip"
	"testing"
)

func TestNetworkOf(t *testing.T) {
	got, err := NetworkOf(netip.MustParseAddr("127.0.0.1"))
	if err != nil || got != netip.MustParsePrefix("127.0.0.0/8") {
		t.Fatalf("got %v, %v; want 127.0.0.0/8", got, err)
	}
	if _, err := NetworkOf(netip.MustParseAddr("192.0.2.77")); err == nil {
		t.Fatal("no error for an address that is not on this host")
	}
}

func TestTCPStallCount(t *testing.T) {
	if _, err := TCPStallCount(); err != nil {
		t.Fatal(err) // the kernel has all the counters
	}
	const table = "Tcp: InSegs RetransSegs\nTcp: 7 12\nUdp: InDatagrams\nUdp: 3\n"
	for name, want := range map[string]uint64{"RetransSegs": 12, "InDatagrams": 3} {
		if got, err := parseCounter(table, name); got != want || err != nil {
			t.Errorf("%s: %d, %v; want %d", name, got, err, want)
		}
	}
	if _, err := parseCounter(table, "Retrans"); err == nil {
		t.Error("no error for a counter that is not there")
	}
}
