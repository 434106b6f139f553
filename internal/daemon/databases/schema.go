package databases

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/postgres/schemacheck"
	"pgha/internal/pg/sqladmin"
)

const (
	criticalKeyUsage = 0.95
	// maxSchemaFindings limits the conditions of one code.
	maxSchemaFindings = 5
	// maxListedDependents keeps a remedy readable in a schema with hundreds of functions.
	maxListedDependents = 10
	// maxCheckFailures is the number of failed reads in a row that a busy moment does not explain.
	maxCheckFailures = 3
)

// schemaFinding is a condition with its rank among those of its code.
type schemaFinding struct {
	api.Condition
	urgency float64
}

// newSchemaCheck returns a check of the primary that publishes the most urgent results of read under code.
func newSchemaCheck[T any](m *Manager, code api.Code, read func(context.Context, *pgx.Conn) ([]T, error),
	describe func(database string, fault T) schemaFinding,
) databaseCheck {
	check := &postgres.Check{PrimaryOnly: true, Read: func(ctx context.Context, conn *pgx.Conn) (any, error) { return read(ctx, conn) }}
	return databaseCheck{check, func(_ context.Context, in postgres.Inspection) error {
		var found []schemaFinding
		for _, d := range in.Databases {
			if d.Findings[check].Failures == maxCheckFailures {
				m.n.Log.Warn("a check of a database keeps failing or timing out", "check", code, "database", d.Name)
			}
			faults, _ := d.Findings[check].Value.([]T)
			for _, fault := range faults {
				found = append(found, describe(d.Name, fault))
			}
		}
		m.n.SetFindings(code, mostUrgent(found))
		return nil
	}}
}

func mostUrgent(found []schemaFinding) (out api.Conditions) {
	slices.SortStableFunc(found, func(a, b schemaFinding) int { return cmp.Compare(b.urgency, a.urgency) })
	for _, f := range found[:min(len(found), maxSchemaFindings)] {
		out = append(out, f.Condition)
	}
	if more := len(found) - len(out); more > 0 {
		out[len(out)-1].Message += fmt.Sprintf(" (%d more are not listed)", more)
	}
	return out
}

func describeKey(database string, k schemacheck.Key) schemaFinding {
	subject := "its range"
	if len(k.Columns) > 0 {
		subject = "the range of column " + k.Columns[0].Table + "." + k.Columns[0].Name
	}
	if len(k.Columns) > 1 {
		subject += fmt.Sprintf(" and %d more", len(k.Columns)-1)
	}
	usage := fmt.Sprintf("%d%% of %s", int(100*k.Usage()), subject)
	if k.Usage() >= 1 {
		usage = "all of " + subject + ", so inserts fail"
	}
	message := fmt.Sprintf("sequence %s in database %s has used %s", k.Sequence, database, usage)
	if len(k.Columns) > 0 {
		message += "; a change to bigint locks each table while it is rewritten, and clients must accept that type and reconnect"
	}
	c := api.CodeSequenceExhausted.New(api.Printable(message), api.Printable(keyRemedy(database, k)))
	if k.Usage() >= criticalKeyUsage {
		c.Severity = api.SeverityCritical
	}
	return schemaFinding{c.About(api.Printable(database + "." + k.Sequence)), k.Usage()}
}

func keyRemedy(database string, k schemacheck.Key) string {
	sql := strings.Join(k.WideningSQL(), "; ")
	switch {
	case k.NearsChosenLimit():
		return fmt.Sprintf("the application may rely on the sequence's limit of %d, so ask its authors for a new range: pgha help schema",
			k.Limit())
	case len(k.Dependents) > 0:
		return migrationAdvice(k)
	case sql == "":
		return "restart the sequence in an unused range: pgha help schema"
	case k.NeedsMigration:
		return "in a migration as the tables' owner (pgha help schema): " + sql
	}
	return sqladmin.PsqlCommand(database, "SET lock_timeout = 5000; "+sql)
}

// migrationAdvice has no SQL, which would succeed and could then make the application's statements fail.
func migrationAdvice(k schemacheck.Key) string {
	var columns []string
	for _, c := range k.Columns {
		columns = append(columns, c.Table+"."+c.Name)
	}
	dependents := strings.Join(k.Dependents[:min(len(k.Dependents), maxListedDependents)], ", ")
	if more := len(k.Dependents) - maxListedDependents; more > 0 {
		dependents += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("the sequence and %s need bigint, which can break %s; adapt these in the same migration, "+
		"and rehearse it on a copy: pgha help schema", strings.Join(columns, ", "), dependents)
}

func describeIndex(database string, i schemacheck.InvalidIndex) schemaFinding {
	effect, urgency := "queries cannot use it", 1.0
	switch {
	case i.Child != "":
		effect = "its partitions are valid, but ON CONFLICT and new foreign keys cannot use it"
	case i.Leftover:
		effect, urgency = "an unfinished REINDEX or DROP INDEX left it behind", 0
	case i.Unique:
		effect, urgency = "it may admit duplicate rows, which you must delete before you rebuild it; new ones then fail", 2
	}
	message := fmt.Sprintf("index %s of table %s in database %s is invalid: %s", i.Name, i.Table, database, effect)
	c := api.CodeInvalidIndex.New(api.Printable(message), api.Printable(sqladmin.PsqlCommand(database, i.RepairSQL())))
	if i.Unique && !i.Leftover && i.Child == "" {
		c.Severity = api.SeverityCritical
	}
	return schemaFinding{c.About(api.Printable(database + "." + i.Name)), urgency}
}
