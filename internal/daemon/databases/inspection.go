package databases

import (
	"context"
	"errors"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/postgres/schemacheck"
)

const (
	inspectionInterval = 20 * time.Second
	// urgentInspectionInterval applies while a dependency is missing, which an operator may be about to fix, or while some databases
	// are unknown.
	urgentInspectionInterval = 4 * time.Second
	inspectionTimeout        = 40 * time.Second
)

// databaseCheck is a question for each database, and the function that turns the answers into conditions after each pass.
type databaseCheck struct {
	check  *postgres.Check
	report func(context.Context, postgres.Inspection) error
}

// databaseChecks lists all periodic checks that need a session in each database, the most important first.
func (m *Manager) databaseChecks() []databaseCheck {
	return []databaseCheck{
		{postgres.DependencyCheck, m.newDependencyMonitor().report},
		newSchemaCheck(m, api.CodeInvalidIndex, schemacheck.ReadInvalidIndexes, describeIndex),
		newSchemaCheck(m, api.CodeSequenceExhausted, schemacheck.ReadScarceKeys, describeKey),
	}
}

// inspectionJob runs the databaseChecks in one pass. Their conditions remain while PostgreSQL is down.
func (m *Manager) inspectionJob() schedule.Job {
	pass := sync.OnceValue(m.newInspectionPass) // m is nil on a witness
	return schedule.Job{
		Name: "inspect the databases", While: m.serverResponds, Every: inspectionInterval, Sooner: m.inspectSooner,
		Run: func(ctx context.Context) error { return pass().run(ctx) },
	}
}

func (m *Manager) inspectSooner() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.dependencies.missing) > 0 || m.dependencies.unscanned > 0 {
		return urgentInspectionInterval
	}
	return 0
}

type inspectionPass struct {
	inspector *postgres.Inspector
	checks    []databaseCheck
}

func (m *Manager) newInspectionPass() inspectionPass {
	p := inspectionPass{checks: m.databaseChecks()}
	var checks []*postgres.Check
	for _, c := range p.checks {
		checks = append(checks, c.check)
	}
	p.inspector = postgres.NewInspector(m.localServer(), m.n.ReadLocalPostgres, checks...)
	return p
}

func (p inspectionPass) run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, inspectionTimeout)
	defer cancel()
	in, err := p.inspector.Inspect(ctx)
	if err != nil {
		return err
	}
	var errs []error
	for _, c := range p.checks {
		errs = append(errs, c.report(ctx, in))
	}
	return errors.Join(errs...)
}
