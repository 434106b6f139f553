package patroni

import (
	"testing"
)

func TestParseVersion(t *testing.T) {
	for in, want := range map[string]Version{
		"patroni 3.0.2\n": {3, 0, 2}, "4.1": {4, 1, 0}, "patroni 10.11.12rc1": {10, 11, 12},
	} {
		got, err := ParseVersion(in)
		if err != nil || got != want {
			t.Errorf("ParseVersion(%q) = %v, %v, want %v", in, got, err, want)
		}
	}
	for _, in := range []string{"", "patroni", "4", "a.b.c"} {
		if v, err := ParseVersion(in); err == nil {
			t.Errorf("ParseVersion(%q) = %v, want an error", in, v)
		}
	}
}

func TestCheckSupported(t *testing.T) {
	for v, want := range map[Version]bool{
		{2, 1, 7}: false, {3, 0, 2}: true, {3, 0, 3}: false, {3, 1, 2}: false, {3, 2, 0}: true, {4, 0, 0}: true,
	} {
		if got := v.CheckSupported() == nil; got != want {
			t.Errorf("%s supported: %v, want %v", v, got, want)
		}
	}
}

func TestIsUntested(t *testing.T) {
	for v, want := range map[Version]bool{{3, 0, 2}: false, {4, 1, 99}: false, {4, 2, 0}: true, {5, 0, 0}: true} {
		if got := v.IsUntested(); got != want {
			t.Errorf("%s untested: %v, want %v", v, got, want)
		}
	}
}

func TestCheckCompatible(t *testing.T) {
	for _, c := range []struct {
		v     Version
		major int
		want  bool
	}{{Version{3, 0, 2}, 15, true}, {Version{3, 0, 2}, 16, false}, {Version{3, 2, 0}, 16, true}, {Version{4, 0, 6}, 17, true},
		{Version{4, 0, 6}, 18, false}, {Version{4, 0, 7}, 18, true}} {
		if err := c.v.CheckCompatible(c.major); (err == nil) != c.want {
			t.Errorf("Patroni %s with PostgreSQL %d: %v", c.v, c.major, err)
		}
	}
}
