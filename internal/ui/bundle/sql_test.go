package bundle

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"pgha/internal/host/logs"
)

func TestSafeMessage(t *testing.T) {
	for message, want := range map[string]string{
		`syntax error at or near "'a" table "secret" b'"`:    `syntax error at or near [...]`,
		`"secret" is not a valid binary digit`:               `[...]`,
		`invalid value for parameter "work_mem": "secret"`:   `invalid value for parameter "work_mem": [...]`,
		`duration: 7.5 ms  statement: SELECT "c", 7`:         `duration: 7.5 ms  statement: SELECT "c", ?`,
		`cron job 1 starting: CALL pay('secret')`:            `cron job 1 starting: CALL pay(?)`,
		"Process 7 waits for advisory lock [5,0,42,1].\nSQL": `Process 7 waits for advisory lock [...].`,
	} {
		if got := safeMessage(message); got != want {
			t.Errorf("%q became %q, want %q", message, got, want)
		}
	}
	for _, message := range []string{
		`column "a" of relation "t" does not exist`,
		`could not extend file "base/5/16384": No space left on device`,
		`could not receive data from WAL stream: ERROR:  requested WAL segment 000000010000000000000003 has already been removed`,
		"archive command failed with exit code 82\nERROR: [082]: WAL segment was not archived",
	} {
		if got := safeMessage(message); got != message {
			t.Errorf("%q became %q", message, got)
		}
	}
}

func TestRandomValuesAreOmitted(t *testing.T) {
	pieces := []string{"secret", "secret", " ", `"`, "'", "\n", ": ", `table "`, "statement: ", "redo starts ", "ERROR:  ", "é"}
	forms := []string{
		`invalid input syntax for type integer: "%s"`, `value "%s" is out of range`, "unrecognized key word: %s",
		"AUDIT: SESSION,1,1,READ,SELECT,,,%s", "duration: 1.0 ms  plan:\nQuery Text: %s", "cron job 3 ERROR: %s", "statement: SELECT $$%s$$",
		`could not start WAL streaming: ERROR:  invalid value "%s"`,
	}
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 0))
		var value string
		for range 6 {
			value += pieces[r.IntN(len(pieces))]
		}
		whole := logs.Record{Component: logs.Postgres, Msg: fmt.Sprintf(forms[r.IntN(len(forms))], value),
			Fields: map[string]any{"severity": "LOG", "pid": "7", "detail": "Key (a)=(" + value, "hint": value, "future": value}}
		line := whole.JSON()
		for name, record := range map[string]logs.Record{
			"whole":      whole,
			"torn":       logs.Parse(line[:r.IntN(len(line))], time.Time{}),
			"fragment":   {Msg: value, Fields: map[string]any{"severity": "LOG"}},
			"translated": {Msg: value, Fields: map[string]any{"severity": "ANWEISUNG", "pid": "7"}},
			"raised":     {Msg: value, Fields: map[string]any{"severity": "LOG", "pid": "7", "detail": value, "context": "PL/Perl function"}},
		} {
			if got := redactClientData(record).Text(); strings.Contains(got, "secret") {
				t.Fatalf("seed %d, %s: %s", seed, name, got)
			}
		}
	}
}
