//go:build full && extended

package patroni

import "testing"

func TestLauncherNoticesEveryRename(t *testing.T) {
	runLauncherScript(t, privateNamesScript+"rename()")
}
