package host

import "testing"

func TestIsUserFree(t *testing.T) {
	const unusedName, unusedUID = "pgha-no-such-user", 1_999_999_999
	for _, c := range []struct {
		name string
		uid  uint32
		want bool
	}{
		{unusedName, unusedUID, true},
		{unusedName, 0, false},
		{"root", unusedUID, false},
	} {
		if got := IsUserFree(c.name, c.uid); got != c.want {
			t.Errorf("IsUserFree(%q, %d) = %t, want %t", c.name, c.uid, got, c.want)
		}
	}
}
