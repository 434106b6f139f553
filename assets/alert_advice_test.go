package assets

import (
	"os"
	"strings"
	"testing"
)

// An alert does not know the cluster's timing profile, so the one that it names could shorten the timeouts.
func TestAlertsNameNoProfile(t *testing.T) {
	rules, err := os.ReadFile("prometheus/rules.yml")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(rules), "config set profile=") {
		t.Error("an alert advises a timing profile")
	}
}
