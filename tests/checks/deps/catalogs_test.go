package deps

import (
	"go/ast"
	"regexp"
	"strings"
	"testing"
)

// catalogWriters are the files that may write a system catalog, each with the reason why DDL cannot do its job.
var catalogWriters = map[string]string{
	"internal/daemon/databases/lockout.go":      "ALTER ROLE cannot rename the role of the only session that is left",
	"internal/ops/restore/external/gaps.go":     "a restore must also disable the subscriptions of databases that allow no connections",
	"internal/ops/restore/external/staging.go":  "a staging copy must be cut off from production even without a wrapper's library",
	"internal/pg/collation/versions.go":         "no DDL sets a collation's former version after pg_upgrade",
	"internal/pg/maintain/sequences.go":         "ALTER SEQUENCE fails on a zeroed sequence",
	"internal/pg/postgres/tablerestore/rows.go": "a prepared transaction would block ALTER TABLE in the temporary copy; it is rolled back",
}

// A direct write skips PostgreSQL's checks, locks and dependencies.
func TestNoWritesToSystemCatalogs(t *testing.T) {
	write := regexp.MustCompile(`\b(UPDATE|INSERT INTO|DELETE FROM)\s+pg_\w+`)
	for _, f := range moduleFiles(t) {
		if strings.HasSuffix(f.path, "_test.go") || strings.HasPrefix(f.path, "tests/") || catalogWriters[f.path] != "" {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if text, ok := n.(*ast.BasicLit); ok && write.MatchString(text.Value) {
				t.Errorf("%s: use DDL instead of %s", position(n), write.FindString(text.Value))
			}
			return true
		})
	}
}
