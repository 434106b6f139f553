package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/run"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
)

// protectPreparedTransactions deletes the state files that would make PostgreSQL 17 and later skip a prepared transaction.
// It must precede every start: an interrupted restartpoint leaves such files too.
func (w Workspace) protectPreparedTransactions(ctx context.Context) error {
	dir, err := fsx.OpenDir(filepath.Join(w.DataDir(), "pg_twophase"))
	if err != nil {
		return fmt.Errorf("list the prepared transactions: %w", err)
	}
	defer func() { _ = dir.Close() }()
	if _, err := dir.Readdirnames(1); errors.Is(err, io.EOF) {
		return nil
	}
	python, args, err := patroni.Interpreter(patroni.BinaryPath)
	if err != nil {
		return err
	}
	cmd := w.Command(ctx, python, append(args, "-I", "-", w.BinDir, w.DataDir())...)
	cmd.Stdin = bytes.NewReader(patroni.TwoPhaseScript())
	cmd.WaitDelay = pgtool.KillGrace
	out, err := run.Capture(cmd)
	if err == nil {
		return nil
	}
	if segment := strings.TrimSpace(out.Stdout); wal.IsSegmentName(segment) {
		reason := run.Excerpt(out.Stderr)
		refusal := cluster.Errorf(cluster.CodeUnavailable, "%s. Repeat the command when the file is available", reason)
		return walFetchError{refusal, reason, segment}
	}
	return fmt.Errorf("prepare the recovery of prepared transactions: %w", err)
}
