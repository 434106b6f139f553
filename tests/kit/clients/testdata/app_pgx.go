// This application is compiled together with application.go and the printed source of openPool.
package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

type application struct {
	pool    *pgxpool.Pool
	process int
}

func (a *application) open(ctx context.Context) (err error) {
	a.pool, err = openPool(ctx)
	return err
}

func (a *application) copySample(ctx context.Context) error {
	var span time.Duration
	var day, moment time.Time
	if err := a.pool.QueryRow(ctx, selectSample, 1).Scan(&span, &day, &moment); err != nil {
		return err
	}
	_, err := a.pool.Exec(ctx, insertCopy, a.process, span, day, moment)
	return err
}

func (a *application) write(ctx context.Context, number int) error {
	_, err := a.pool.Exec(ctx, insert, a.process, number)
	return err
}

func (a *application) writeInTransaction(ctx context.Context, number int) error {
	return pgx.BeginFunc(ctx, a.pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "SELECT day FROM client_samples WHERE id = $1", 1); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, insert, a.process, number)
		return err
	})
}

func (a *application) handle(ctx context.Context, name, kind, sql string) error {
	conn, err := a.pool.Acquire(ctx)
	if err != nil {
		return err
	}
	defer conn.Release()
	switch kind {
	case "cursor":
		if _, err := conn.Exec(ctx, "BEGIN; DECLARE paused CURSOR FOR "+sql+"; FETCH 1 FROM paused"); err != nil {
			return err
		}
		pauseRequest(name)
		rest, err := conn.Exec(ctx, "FETCH ALL FROM paused")
		if err != nil || rest.RowsAffected() != 999 {
			return errors.Join(errors.New("rows are missing"), err)
		}
		sql = "COMMIT"
	case "idle":
		if _, err := conn.Exec(ctx, sql); err != nil {
			return err
		}
		pauseRequest(name)
	case "send":
		fmt.Println("started", name)
		line := strings.Repeat("x", 65535) + "\n"
		_, err := conn.Conn().PgConn().CopyFrom(ctx, strings.NewReader(strings.Repeat(line, 512)), sql)
		return err
	default:
		fmt.Println("started", name)
	}
	_, err = conn.Exec(ctx, sql)
	return err
}
