package databases

import (
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/ops/integrity"
)

// recordChecksumFailures stores the damage before status shows it. After an error, the next sample tries again.
func (m *Manager) recordChecksumFailures(ctx context.Context, count int64) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := integrity.RecordChecksumFailures(ctx, m.n, count); err != nil {
		m.n.Log.Warn("cannot store PostgreSQL's count of checksum failures", "err", err)
	}
}

// withoutRepairedFailures ends the condition after a repair, although PostgreSQL keeps its count.
func (m *Manager) withoutRepairedFailures(problems api.Conditions) api.Conditions {
	m.evidence.mu.Lock()
	count := m.evidence.health.ChecksumFailures
	m.evidence.mu.Unlock()
	if !m.n.World().Data[m.n.Config.Name].HasRepaired(count) {
		return problems
	}
	return slices.DeleteFunc(problems, func(c api.Condition) bool { return c.Code == api.CodeChecksumFailures })
}
