package apt

import "testing"

func TestMajorVersion(t *testing.T) {
	for version, want := range map[string]int{"15.14-0+deb12u1": 15, "1:17.2-1": 17, "3.0.2-1": 3, "": 0, "beta": 0} {
		if got := MajorVersion(version); got != want {
			t.Errorf("major version of %q is %d, want %d", version, got, want)
		}
	}
}
