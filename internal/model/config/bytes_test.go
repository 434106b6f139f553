package config

import "testing"

func TestParseBytes(t *testing.T) {
	for in, want := range map[string]uint64{
		"0": 0, "1048576": 1 << 20, "1KB": 1 << 10, "512MB": 512 << 20, "4GB": 4 << 30, "4 GB": 4 << 30, "2TB": 2 << 40,
		"16777215TB": 16777215 << 40,
	} {
		if got, err := ParseBytes(in); err != nil || got != want {
			t.Errorf("ParseBytes(%q) = %d, %v, want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "GB", "4gb", "4G", "-1GB", "1.5GB", "4GBx", "16777216TB", "99999999999999999999"} {
		if got, err := ParseBytes(in); err == nil {
			t.Errorf("ParseBytes(%q) = %d, want an error", in, got)
		}
	}
}

func TestFormatBytes(t *testing.T) {
	for in, want := range map[uint64]string{
		0: "0 B", 1023: "1023 B", 1024: "1.0 KB", 1536: "1.5 KB", 12<<20 + 512<<10: "12.5 MB", 1 << 30: "1.0 GB",
		1 << 40: "1.0 TB", 1 << 50: "1.0 PB", 1<<64 - 1: "16384.0 PB",
	} {
		if got := FormatBytes(in); got != want {
			t.Errorf("FormatBytes(%d) = %q, want %q", in, got, want)
		}
	}
}
