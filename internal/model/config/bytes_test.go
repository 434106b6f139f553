package config

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"testing"
)

func TestParseBytes(t *testing.T) {
	for in, want := range map[string]uint64{
		"0": 0, "1048576": 1 << 20, "1KB": 1 << 10, "512MB": 512 << 20, "4GB": 4 << 30, "4 GB": 4 << 30, "2TB": 2 << 40,
		"16777215TB": 16777215 << 40, "4gb": 4 << 30, "1G": 1 << 30, "512m": 512 << 20, "2 GiB": 2 << 30, "1.5GB": 1536 << 20,
	} {
		if got, err := ParseBytes(in); err != nil || got != want {
			t.Errorf("ParseBytes(%q) = %d, %v, want %d", in, got, err, want)
		}
	}
	for _, in := range []string{"", "GB", "1.500G", "1,5G", "1.5", "1.5K", "4P", "-1GB", "4GBx", "16777216TB", "99999999999999999999"} {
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

func TestCanonicalSizeHasTheReleasedForm(t *testing.T) {
	released := regexp.MustCompile(`^\d+( *[KMGT]B)?$`)
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(options ...string) string { return options[r.IntN(len(options))] }
	for range 2000 {
		typed := fmt.Sprint(r.IntN(5000)) + pick("", "", ".5", ".25", ".125", ",5") + pick("", " ") +
			pick("", "k", "K", "m", "M", "g", "G", "T", "x") + pick("", "b", "B", "iB", "i")
		want, err := ParseBytes(typed)
		if err != nil {
			continue
		}
		stored := CanonicalSize(typed)
		if got, err := ParseBytes(stored); err != nil || got != want || !released.MatchString(stored) {
			t.Fatalf("%q (%d) is stored as %q (%d, %v)", typed, want, stored, got, err)
		}
		if released.MatchString(typed) && stored != typed {
			t.Fatalf("%q has become %q", typed, stored)
		}
	}
}
