package run

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

// The files in testdata are output of the programs of Debian 12.
func TestExcerptKeepsTheCause(t *testing.T) {
	noise := strings.Repeat("a line of some other step\n", 100)
	for file, cause := range map[string]string{
		"apt-full":         "failed to write (No space left on device)",
		"apt-interrupted":  "dpkg --configure -a",
		"apt-lock":         "held by process 18979 (python3)",
		"apt-mirror":       "Network is unreachable",
		"apt-script":       "the group ssl-cert is managed by LDAP; dpkg: error processing package base",
		"apt-source":       "Malformed entry 1 in list file /etc/apt/sources.list",
		"apt-unmet":        "Depends: libabsent (>= 2) but it is not installable",
		"haproxy-bind":     "cannot bind UNIX socket (No such file or directory) [/absent/s]",
		"initdb-full":      "No space left on device",
		"library":          "libpq.so.9: cannot open shared object file",
		"nft":              "No such file or directory; add rule inet absent",
		"patroni-yaml":     `while parsing a flow sequence in "bad.yml", line 1`,
		"pg_dump":          "failed: No such file or directory",
		"pgbackrest":       `.s.PGSQL.5432" failed: No such file or directory`,
		"pgbouncer-bind":   "cannot listen on unix:/absent/.s.PGSQL.6432",
		"pgbouncer-config": "unknown parameter: pgbouncer/nonsense",
		"postgres-hba":     `invalid connection type "nonsense" CONTEXT: line 99`,
		"postgres-mode":    "has invalid permissions DETAIL: Permissions should be",
		"postgres-setting": `invalid value for parameter "shared_buffers"`,
		"python-chain":     "'/etc/pgha-absent/ca.crt'; RuntimeError: cannot load the configuration",
	} {
		output, err := os.ReadFile("testdata/" + file + ".txt")
		if err != nil {
			t.Fatal(err)
		}
		t.Log(Excerpt(string(output)))
		for _, text := range []string{string(output), noise + string(output) + noise} {
			if got := Excerpt(text); !strings.Contains(got, cause) {
				t.Errorf("%s: %q lacks %q", file, got, cause)
			}
		}
	}
}

func TestExcerpt(t *testing.T) {
	for output, want := range map[string]string{
		"":                           "",
		"one\r\n\ttwo\x1b\nthree\n":  "one two; three",
		"Reading package lists...\n": "Reading package lists...",
		"error: postgres://app:secret@db and password='se cret'":                "error: postgres://app:<redacted>@db and password=<redacted>",
		"pg_restore: error: no server\nCommand was: CREATE\nOPTIONS ('secret')": "pg_restore: error: no server",
		"ERROR:  no role\nSTATEMENT:  ALTER ROLE a\n\tPASSWORD 'secret'":        "ERROR: no role",
		"  File \"/a/b.py\", line 1\n    x y\n      ^\nSyntaxError: invalid":    "SyntaxError: invalid (in /a/b.py)",
	} {
		if got := Excerpt(output); got != want {
			t.Errorf("%q: got %q, want %q", output, got, want)
		}
	}
	got := Excerpt("error: copy " + strings.Repeat("file ", 1000) + ": disk full")
	if !strings.HasPrefix(got, "error: copy") || !strings.HasSuffix(got, ": disk full") {
		t.Errorf("a long line became %q", got)
	}
}

func TestExcerptIsShortAndPrintable(t *testing.T) {
	pieces := []string{"\n", "\n", "\r", " ", "\x1b", "\xff", "é", "ERROR: ", "DETAIL: ", "cannot ", "INFO: ", "password=a ", "a",
		"  File \"a\", line 1", strings.Repeat("ü", 200)}
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		var output strings.Builder
		for range random.IntN(60) {
			output.WriteString(pieces[random.IntN(len(pieces))])
		}
		got := Excerpt(output.String())
		if len(got) > maxExcerpt*5/4 || !utf8.ValidString(got) || strings.ContainsFunc(got, unicode.IsControl) {
			t.Fatalf("%q became %q", output.String(), got)
		}
	}
}
