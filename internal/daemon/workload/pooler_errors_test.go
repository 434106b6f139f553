package workload

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func doubleQuotes(text string) string { return strings.ReplaceAll(text, `"`, `""`) }

// errorLine returns an error as a line of PostgreSQL's CSV log.
func errorLine(user, state, message string) []byte {
	const format = `2026-10-01 12:00:00.123 UTC,"%s","shop",77,"10.0.0.11:40000",6b36f2a1.4d,1,"BIND",2026-10-01 12:00:00 UTC,3/9,0,` +
		`ERROR,%s,"%s",,,,,,,,,"","client backend",,0`
	return fmt.Appendf(nil, format, doubleQuotes(user), state, doubleQuotes(message))
}

// A repeated error that transaction pooling explains raises a finding with its cause, until poolerErrorsMemory has passed.
func TestPoolerErrors(t *testing.T) {
	now := time.Now()
	for _, c := range []struct{ state, message, cause string }{
		{"26000", "unnamed prepared statement does not exist", "lib/pq"},
		{"08P01", `bind message supplies 1 parameters, but prepared statement "" requires 2`, "lib/pq"},
		{"26000", `prepared statement "secret" does not exist`, "a prepared statement"},
		{"42P05", `prepared statement "secret" already exists`, "a prepared statement"},
		{"34000", `cursor "secret" does not exist`, "a cursor"},
		// Pooling does not explain these errors. The second one quotes input that imitates such an error.
		{"08P01", "invalid message format", ""},
		{"22P02", `invalid input: ,ERROR,26000,"unnamed`, ""},
	} {
		seen := poolerErrors{}
		for range repeatedPoolerErrors {
			if found := seen.findings(now); found != nil {
				t.Errorf("%s: a finding before the error was repeated often enough: %v", c.message, found)
			}
			seen.count(errorLine("app", c.state, c.message), now)
		}
		text := strings.Join(seen.findings(now.Add(poolerErrorsMemory-time.Second)).Lines(), "")
		if c.cause == "" && text != "" {
			t.Errorf("%s: got %q, want no finding", c.message, text)
		}
		if !strings.Contains(text, c.cause) {
			t.Errorf("%s: got %q, want the cause %q", c.message, text, c.cause)
		}
		if strings.Contains(text, "secret") {
			t.Errorf("%s: the finding %q reveals the name of a client's statement or cursor", c.message, text)
		}
		if found := seen.findings(now.Add(poolerErrorsMemory)); found != nil {
			t.Errorf("%s: the finding has not expired: %v", c.message, found)
		}
	}
}

// Text that a client controls cannot forge an error: neither a user name that looks like CSV columns, nor a logged statement that
// contains a whole log line. Only the real error counts.
func TestLoggedTextIsNoPoolerError(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"a", `"`, ",", `","`, "é", "7", ",ERROR,34000,"}
	for range 500 {
		user := ""
		for range 1 + rng.IntN(6) {
			user += pieces[rng.IntN(len(pieces))]
		}
		seen, line := poolerErrors{}, errorLine(user, "26000", "unnamed")
		seen.count(line, time.Now())
		seen.count([]byte(doubleQuotes(string(line))), time.Now()) // as a line of a logged statement
		if len(seen) != 1 || seen[user].count != 1 || seen[user].cause != lostUnnamed {
			t.Fatalf("user %q: got %+v, want one lost unnamed statement of that user", user, seen)
		}
	}
}
