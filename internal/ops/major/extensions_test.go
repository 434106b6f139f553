package major

import (
	"strings"
	"testing"
)

func TestExtensionSettings(t *testing.T) {
	got := extensionSettings(map[string]string{"cron.database_name": "o'shop", "shared_buffers": "64GB"})
	if want := "cron.database_name = 'o''shop'\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPlainLibraries(t *testing.T) {
	if got, want := plainLibraries("$libdir/passwordcheck, pg_cron\n"), "passwordcheck,pg_cron"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestExplainIgnoresPassedChecks(t *testing.T) {
	const output = "Checking for valid logical replication slots   ok\nChecking for not-null constraint inconsistencies   fatal\n"
	if got := explainCheckFailure(output, nil, Request{From: 17, To: 18}); len(got) != 1 || !strings.Contains(got[0], "not-null") {
		t.Errorf("got %q, want the failed check", got)
	}
}
