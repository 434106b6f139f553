package patroni

import (
	"fmt"
	"strings"
	"testing"
)

func TestLauncherReportsFailedCopyAsExpected(t *testing.T) {
	if source := fmt.Sprintf("%s", launcherFiles()); !strings.Contains(source, "'"+FailedCopyText) {
		t.Errorf("no report of the launcher begins with %q", FailedCopyText)
	}
}
