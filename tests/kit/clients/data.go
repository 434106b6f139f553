package clients

import (
	"context"
	"fmt"
	"strings"

	"pgha/tests/kit/testbed"
)

// tables has the row that each application copies. The timestamp has milliseconds, which is all that JavaScript's Date keeps.
const tables = `
CREATE TABLE client_samples (id serial PRIMARY KEY, process int, span interval, day date, moment timestamptz);
CREATE TABLE client_writes (id serial PRIMARY KEY, process int NOT NULL, number int NOT NULL);
CREATE TABLE client_loads (line text, loader name DEFAULT current_user, waited text DEFAULT pg_advisory_xact_lock_shared(1)::text);
INSERT INTO client_samples (span, day, moment) VALUES ('30 days 04:05:06', '2024-03-04', '2024-07-01 23:30:15.123+00');
GRANT ALL ON client_samples, client_samples_id_seq, client_writes, client_writes_id_seq, client_loads TO PUBLIC;
`

// createScript gives the users a time zone other than UTC, so that a timestamp shifts if a driver's SET TIME ZONE is lost.
func createScript() string {
	script := tables
	for _, client := range Names() {
		script += fmt.Sprintf("CREATE ROLE %s LOGIN PASSWORD '%s';\n", User(client), testbed.AppPassword)
		script += fmt.Sprintf("ALTER ROLE %s SET timezone = 'America/New_York';\n", User(client))
	}
	return script
}

func dropScript() string {
	script := "DROP TABLE client_samples, client_writes, client_loads;\n"
	for _, client := range Names() {
		script += fmt.Sprintf("DROP ROLE %s;\n", User(client))
	}
	return script
}

// stored is what the database has from the applications.
type stored struct {
	writes map[write]bool
	// wrongCopies has an entry for each process that has copied the sample: its wrong rows, or "".
	wrongCopies map[int]string
}

type write struct{ process, number int }

const copiesQuery = `
SELECT c.process, string_agg(c::text, ' ') FILTER (WHERE (c.span, c.day, c.moment) IS DISTINCT FROM (s.span, s.day, s.moment))
FROM client_samples c, client_samples s WHERE s.id = 1 AND c.id <> 1 GROUP BY c.process`

func (m *Matrix) readStored(ctx context.Context) (stored, error) {
	s := stored{writes: map[write]bool{}, wrongCopies: map[int]string{}}
	writes, err := m.sql(ctx, "SELECT process, number FROM client_writes")
	if err != nil {
		return s, err
	}
	for _, row := range strings.Fields(writes) {
		var w write
		if _, err := fmt.Sscanf(row, "%d|%d", &w.process, &w.number); err != nil {
			return s, fmt.Errorf("read the row %q: %w", row, err)
		}
		s.writes[w] = true
	}
	copies, err := m.sql(ctx, copiesQuery)
	if err != nil {
		return s, err
	}
	for row := range strings.Lines(copies) {
		var process int
		if _, err := fmt.Sscanf(row, "%d|", &process); err != nil {
			return s, fmt.Errorf("read the row %q: %w", row, err)
		}
		_, s.wrongCopies[process], _ = strings.Cut(strings.TrimSpace(row), "|")
	}
	return s, nil
}

// countLost returns how many of a process's acknowledged writes are missing.
func (s stored) countLost(process int, acks []ack) int {
	lost := 0
	for _, a := range acks {
		if !s.writes[write{process, a.number}] {
			lost++
		}
	}
	return lost
}

// describeWrongCopy returns "" if the process has copied the sample correctly, or has not come that far.
func (s stored) describeWrongCopy(process int, acks []ack) string {
	wrong, copied := s.wrongCopies[process]
	if !copied && len(acks) > 0 {
		return "no row"
	}
	return wrong
}
