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

func TestRehearsalIgnoresGrantsOnObjectsOfOlderExtensions(t *testing.T) {
	const output = "psql:schema.sql:3: ERROR:  relation \"old\" does not exist\n"
	for schema, want := range map[string]int{"partman": 0, "pg_catalog": 1} {
		dump := "\\connect shop\n-- Name: TABLE old; Type: ACL; Schema: " + schema + "; Owner: postgres\nGRANT SELECT ON old TO app;\n"
		if got := schemaFailures(output, dump); len(got) != want {
			t.Errorf("schema %s: got %q, want %d failures", schema, got, want)
		}
	}
}
