package pgbackrest

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckVersionsReadable(t *testing.T) {
	for _, tc := range []struct {
		kind          Kind
		release, want string
	}{
		{S3, "2.54.0", "<nil>"},
		{Azure, "2.60", "<nil>"},
		{S3, "2.53.1", "install 2.54 or later"},
		{Azure, "2.45", "pgBackRest 2.45 cannot"},
		{Directory, "2.45", "a directory has no earlier versions"},
	} {
		if got := fmt.Sprint(Store{Kind: tc.kind}.CheckVersionsReadable(tc.release)); !strings.Contains(got, tc.want) {
			t.Errorf("%s with %s: %s, want %s", tc.kind, tc.release, got, tc.want)
		}
	}
}
