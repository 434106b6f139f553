//go:build full

package patroni

import "testing"

func TestLauncherFindsCommitsOfAbandonedTimeline(t *testing.T) {
	runServerScript(t, "diverged.py", "", "checked\n")
}
