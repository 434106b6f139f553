package pgtool

import (
	"context"

	"pgha/internal/base/pgdata"
)

// ReadControl runs pg_controldata. The server need not be stopped.
func (t Tools) ReadControl(ctx context.Context, dataDir string) (pgdata.Control, error) {
	out, err := t.Run(ctx, "pg_controldata", "-D", dataDir)
	if err != nil {
		return pgdata.Control{}, err
	}
	return pgdata.ParseControlData(out.Stdout)
}
