package logs

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestStripLiterals(t *testing.T) {
	for sql, want := range map[string]string{
		`SELECT a1, $2 FROM "it's 1"`:           `SELECT a1, $2 FROM "it's 1"`,
		"a = 1.5e-3 OR b = .5 OR c = 0xFF_FF":   "a = ? OR b = ? OR c = ?",
		"id IN (1, 2,'x') AND paid = TRUE":      "id IN (?, ...) AND paid = ?",
		"a/* b /* c */ d */e -- f\ng":           "a e  \ng",
		"DO $x$ a $$ 'b' $x$; SELECT a$b$, c":   "DO ?; SELECT a$b$, c",
		`a = 'C:\' AND b = 'private'`:           "a = ? ...",
		"a = 0xE-- private\n+ 1e--5 private\nb": "a = ? \n+ ? \nb",
	} {
		if got := StripLiterals(sql); got != want {
			t.Errorf("%q became %q, want %q", sql, got, want)
		}
	}
}

// privateMarks occur only in the literals and comments of generated statements.
const privateMarks = "Z7"

// randomPrivateToken returns a literal or a comment. conforming is the session's standard_conforming_strings.
func randomPrivateToken(r *rand.Rand, conforming bool) string {
	pieces := []string{"'", `\`, `"`, "$$", "$a$", "--", "/*", "*/", "\n", " ", "é", "\xe9", "E'", ";", "Z", "Z"}
	var text string
	for range r.IntN(6) {
		text += pieces[r.IntN(len(pieces))]
	}
	text += strings.Repeat("Z", r.IntN(2))
	doubled := strings.ReplaceAll(text, "'", "''")
	escaped := strings.NewReplacer(`\`, `\\`, "'", []string{`\'`, "''"}[r.IntN(2)]).Replace(text)
	plain := escaped
	if conforming {
		plain = doubled
	}
	comment := strings.NewReplacer("*", "* ", "/", "/ ").Replace(text)
	forms := []string{
		"'" + plain + "'", "N'" + plain + "'", "date'" + plain + "'", "U&'" + doubled + "'", "E'" + escaped + "'",
		"e'Z'\n'" + escaped + "'", "$q$" + text + "$q$", "$\xe7$" + text + "$\xe8$Z$\xe7$", "X'7'",
		"/* " + comment + " /* Z */ Z */", "--" + strings.ReplaceAll(text, "\n", "") + "\n", "7", "-.7", "7.7e+7", "0x7F7", "7_777",
	}
	return forms[r.IntN(len(forms))]
}

func TestStripLiteralsOfRandomStatements(t *testing.T) {
	public := []string{" a1 ", ` "it's" `, ` "--""/*" `, " $1 ", " a$b$ ", "||", "=", "(", " é "}
	for seed := range uint64(1000) {
		r := rand.New(rand.NewPCG(seed, 0))
		var sql string
		for range 1 + r.IntN(5) {
			sql += public[r.IntN(len(public))] + randomPrivateToken(r, seed%2 == 0)
		}
		sql += " FROM t"
		if got := StripLiterals(sql); !strings.Contains(sql, `\'`) && !strings.HasSuffix(got, " FROM t") {
			t.Fatalf("seed %d: %q lost its end: %q", seed, sql, got)
		}
		for end := range len(sql) + 1 { // PostgreSQL truncates long queries
			if got := StripLiterals(sql[:end]); strings.ContainsAny(got, privateMarks) {
				t.Fatalf("seed %d: %q became %q", seed, sql[:end], got)
			}
		}
	}
}
