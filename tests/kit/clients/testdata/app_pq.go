// This application is compiled together with application.go and the printed source of openDB.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"
)

type application struct {
	db      *sql.DB
	process int
}

func (a *application) open(context.Context) (err error) {
	a.db, err = openDB()
	return err
}

func (a *application) copySample(ctx context.Context) error {
	var span string // lib/pq has no type for an interval
	var day, moment time.Time
	if err := a.db.QueryRowContext(ctx, selectSample, 1).Scan(&span, &day, &moment); err != nil {
		return err
	}
	_, err := a.db.ExecContext(ctx, insertCopy, a.process, span, day, moment)
	return err
}

func (a *application) write(ctx context.Context, number int) error {
	_, err := a.db.ExecContext(ctx, insert, a.process, number)
	return err
}

func (a *application) writeInTransaction(ctx context.Context, number int) error {
	return a.inTransaction(ctx, func(tx *sql.Tx) error {
		if _, err := tx.Exec(selectSample, 1); err != nil {
			return err
		}
		_, err := tx.Exec(insert, a.process, number)
		return err
	})
}

func (a *application) inTransaction(ctx context.Context, work func(*sql.Tx) error) error {
	tx, err := a.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := work(tx); err != nil {
		return err
	}
	return tx.Commit()
}

func (a *application) handle(ctx context.Context, name, kind, query string) error {
	switch kind {
	case "cursor":
		return a.inTransaction(ctx, func(tx *sql.Tx) error { return readCursor(tx, name, query) })
	case "send":
		return a.inTransaction(ctx, func(tx *sql.Tx) error { return send(tx, name, query) })
	}
	conn, err := a.db.Conn(ctx) // the pool itself would repeat a statement on another connection
	if err != nil {
		return err
	}
	defer conn.Close()
	if kind == "idle" {
		if _, err := conn.ExecContext(ctx, query); err != nil {
			return err
		}
		pauseRequest(name)
	} else {
		fmt.Println("started", name)
	}
	_, err = conn.ExecContext(ctx, query)
	return err
}

func readCursor(tx *sql.Tx, name, query string) error {
	if _, err := tx.Exec("DECLARE paused CURSOR FOR " + query + "; FETCH 1 FROM paused"); err != nil {
		return err
	}
	pauseRequest(name)
	rest, err := tx.Exec("FETCH ALL FROM paused")
	if err != nil {
		return err
	}
	if rows, err := rest.RowsAffected(); rows != 999 {
		return errors.Join(errors.New("rows are missing"), err)
	}
	return nil
}

func send(tx *sql.Tx, name, query string) error {
	fmt.Println("started", name)
	load, err := tx.Prepare(query)
	if err != nil {
		return err
	}
	for range 512 {
		if _, err := load.Exec(strings.Repeat("x", 65535)); err != nil {
			return err
		}
	}
	_, err = load.Exec() // ends the COPY
	return err
}
