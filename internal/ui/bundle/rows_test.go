package bundle

import (
	"encoding/json"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

func TestQuotedRowsAreOmitted(t *testing.T) {
	for message, kept := range map[string]string{
		`import has failed: ERROR: invalid input syntax for type integer: "alice" (SQLSTATE 22P02)`:    "invalid input syntax for type integer",
		`pg_restore: error: COPY failed for table "t": ERROR:  duplicate key DETAIL:  Key (a)=(alice)`: "duplicate key",
		"restore has failed: CONTEXT:  COPY t, line 1: \"bob\n    alice\"":                             "restore has failed",
		`ERROR: customer alice is blocked (SQLSTATE P0001)`:                                            "ERROR",
		`t has duplicates that its index i does not allow: 2 rows with 'alice'`:                        "its index i",
	} {
		text := string(omitRows("events.txt", []byte(message+"\nthe next event\n")))
		if strings.Contains(text, "alice") || !strings.Contains(text, kept) || !strings.HasSuffix(text, "\nthe next event\n") {
			t.Errorf("%q became %q", message, text)
		}
		document, err := json.Marshal([]string{message, "other"})
		must.Succeed(t, err)
		var texts []string
		must.Succeed(t, json.Unmarshal(omitRows("n1/node.json", document), &texts))
		if strings.Contains(texts[0], "alice") || !strings.Contains(texts[0], kept) || texts[1] != "other" {
			t.Errorf("in JSON, %q became %q", message, texts)
		}
	}
	const backupError = "backup has failed: ERROR: [082]: WAL segment 7 was not archived\n"
	if got := string(omitRows("log.txt", []byte(backupError))); got != backupError {
		t.Errorf("got %q", got)
	}
}
