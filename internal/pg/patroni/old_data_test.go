package patroni

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pgha/tests/kit/must"
)

func TestOldDataThatMayBeTheOnlyCopy(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data[1]")
	for _, suffix := range []string{"", ".aside-broken", ".aside-complete", ".aside-kept", ".failed-copy", ".other"} {
		must.Succeed(t, os.Rename(newCompleteDataDir(t), dir+suffix))
	}
	must.Succeed(t, os.RemoveAll(dir+".aside-broken/base"))
	must.Succeed(t, os.RemoveAll(dir+".failed-copy/base"))
	must.Succeed(t, OldData(dir+".aside-kept").MarkKept())

	var kept, deletable []string
	for _, old := range ListOldData(dir) {
		if old.MayBeOnlyCopy() {
			kept = append(kept, filepath.Ext(string(old)))
		} else {
			deletable = append(deletable, filepath.Ext(string(old)))
		}
	}
	if !slices.Equal(kept, []string{".aside-broken", ".aside-kept"}) {
		t.Errorf("%v are kept", kept)
	}
	if !slices.Equal(deletable, []string{".aside-complete", ".failed-copy"}) {
		t.Errorf("%v may be deleted", deletable)
	}
}
