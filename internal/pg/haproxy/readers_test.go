package haproxy

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestParseFallbackReader(t *testing.T) {
	const format = "0x55d0: [29/Dec/2026:02:40:00.1] id=7 proto=tcpv4 source=10.0.0.9:50000\n  flags=0x2c4a, conn_retries=0\n" +
		"  frontend=%s (id=3 mode=tcp), listener=? (id=1) addr=10.0.0.1:5433\n  backend=%s (id=9 mode=tcp)%s\n  server=n2 (id=2)\n"
	for _, c := range []struct {
		frontend, backend, address string
		want                       FallbackReader
	}{
		{"fe_ro", "be_rw", " addr=10.0.0.1:40000", FallbackReader{"n2", netip.MustParseAddrPort("10.0.0.1:40000")}},
		{"fe_ro", "be_rw", " addr=fd00::1:40000", FallbackReader{"n2", netip.MustParseAddrPort("[fd00::1]:40000")}},
		{"fe_ro", "be_rw", "", FallbackReader{}},
		{"fe_ro", "be_ro", " addr=10.0.0.1:40000", FallbackReader{}},
		{"fe_rw", "be_rw", " addr=10.0.0.1:40000", FallbackReader{}},
		{"fe_pool", "be_rw", " addr=10.0.0.1:40000", FallbackReader{}},
		{"fe_direct_5434", "be_rw", " addr=10.0.0.1:40000", FallbackReader{}},
	} {
		if got := parseFallbackReader(fmt.Sprintf(format, c.frontend, c.backend, c.address)); got != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
