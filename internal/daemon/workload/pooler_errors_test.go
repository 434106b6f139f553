package workload

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func doubleQuotes(text string) string { return strings.ReplaceAll(text, `"`, `""`) }

func errorLine(user, state, message string) []byte {
	const format = `2026-10-01 12:00:00.123 UTC,"%s","shop",77,"10.0.0.11:40000",6b36f2a1.4d,1,"BIND",2026-10-01 12:00:00 UTC,3/9,0,` +
		`ERROR,%s,"%s",,,,,,,,,"","client backend",,0`
	return fmt.Appendf(nil, format, doubleQuotes(user), state, doubleQuotes(message))
}

func TestPoolerErrors(t *testing.T) {
	now := time.Now()
	for _, c := range []struct{ state, message, cause string }{
		{"26000", "unnamed prepared statement does not exist", "lib/pq"},
		{"08P01", `bind message supplies 1 parameters, but prepared statement "" requires 2`, "lib/pq"},
		{"26000", `prepared statement "secret" does not exist`, "a prepared statement"},
		{"42P05", `prepared statement "secret" already exists`, "a prepared statement"},
		{"34000", `cursor "secret" does not exist`, "a cursor"},
		{"08P01", "invalid message format", ""},
		{"22P02", `invalid input: ,ERROR,26000,"unnamed`, ""},
	} {
		seen := poolerErrors{}
		for range repeatedPoolerErrors {
			if found := seen.findings(now); found != nil {
				t.Errorf("%s: too early: %v", c.message, found)
			}
			seen.count(errorLine("app", c.state, c.message), now)
		}
		text := strings.Join(seen.findings(now.Add(poolerErrorsMemory-time.Second)).Lines(), "")
		if (text == "") != (c.cause == "") || !strings.Contains(text, c.cause) || strings.Contains(text, "secret") {
			t.Errorf("%s: got %q, want %q", c.message, text, c.cause)
		}
		if found := seen.findings(now.Add(poolerErrorsMemory)); found != nil {
			t.Errorf("%s: too late: %v", c.message, found)
		}
	}
}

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
			t.Fatalf("user %q: %+v", user, seen)
		}
	}
}
