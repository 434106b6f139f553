//go:build integration || full

package programs

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/supervisor"
)

func TestReplaceFile(t *testing.T) {
	ps := newTestManager(t)
	user := &supervisor.User{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}
	path := ps.n.Paths.Lib + "/conf"
	var checked []string
	check := func(_ context.Context, draft string) error {
		data, err := os.ReadFile(draft)
		checked = append(checked, string(data))
		if string(data) == "bad" {
			return errors.New("no good")
		}
		return err
	}
	for _, tc := range []struct {
		text          string
		changed, fail bool
		want          string
	}{
		{"one", true, false, "one"}, {"one", false, false, "one"}, {"bad", false, true, "one"}, {"two", true, false, "two"},
	} {
		changed, err := ps.replaceFile(t.Context(), path, []byte(tc.text), user, check)
		if changed != tc.changed || (err != nil) != tc.fail {
			t.Errorf("%s: changed %v, error %v", tc.text, changed, err)
		}
		data, err := os.ReadFile(path)
		if err != nil || string(data) != tc.want {
			t.Errorf("%s: the file holds %q, %v", tc.text, data, err)
		}
	}
	if diff := cmp.Diff([]string{"one", "bad", "two"}, checked); diff != "" {
		t.Errorf("checked (-want +got):\n%s", diff)
	}
}
