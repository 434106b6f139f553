package pgsession

import (
	"strings"
	"testing"
)

// PostgreSQL refuses a connection with a setting that it does not know.
func TestTransactionTimeoutNeedsVersion17(t *testing.T) {
	for version, want := range map[string]bool{"": false, "x": false, "16.17": false, "17.2 (Debian 17.2-1)": true, "18beta1": true} {
		if got := strings.Contains(Options(parseMajor(version)), "-c transaction_timeout=0"); got != want {
			t.Errorf("version %q: transaction_timeout is set: %t, want %t", version, got, want)
		}
	}
}
