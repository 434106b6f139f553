// This application is compiled together with the printed source of openPool.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

const (
	insert = "INSERT INTO client_writes (process, number) VALUES ($1, $2)"
	pause  = 250 * time.Millisecond
)

type application struct {
	pool    *pgxpool.Pool
	process int
}

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	process, err := strconv.Atoi(os.Getenv("PROCESS"))
	if err != nil {
		return err
	}
	a := &application{process: process}
	fmt.Println("ready")
	lines := bufio.NewScanner(os.Stdin)
	if !lines.Scan() {
		return lines.Err()
	}
	if lines.Text() == "serve" {
		return serve(ctx, lines)
	}
	for !succeeded(a.copySample(ctx)) {
		time.Sleep(pause)
	}
	for number := 1; ; number++ {
		write := a.write
		if number%2 == 0 {
			write = a.writeInTransaction
		}
		if succeeded(write(ctx, number)) {
			fmt.Println("ack", number)
		}
		time.Sleep(pause)
	}
}

func succeeded(err error) bool {
	if err != nil {
		fmt.Println("error", err)
	}
	return err == nil
}

func (a *application) copySample(ctx context.Context) error {
	if a.pool == nil {
		pool, err := openPool(ctx)
		if err != nil {
			return err
		}
		a.pool = pool
	}
	var span time.Duration
	var day, moment time.Time
	if err := a.pool.QueryRow(ctx, "SELECT span, day, moment FROM client_samples WHERE id = $1", 1).Scan(&span, &day, &moment); err != nil {
		return err
	}
	const insertCopy = "INSERT INTO client_samples (process, span, day, moment) VALUES ($1, $2, $3, $4)"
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

func serve(ctx context.Context, lines *bufio.Scanner) error {
	pool, err := openPool(ctx)
	if err != nil {
		return err
	}
	for lines.Scan() {
		words := strings.SplitN(lines.Text(), " ", 3)
		go func() {
			err := pool.AcquireFunc(ctx, func(conn *pgxpool.Conn) error { return handle(ctx, conn.Conn(), words[0], words[1], words[2]) })
			if err != nil {
				fmt.Println("failed", words[0], err)
				return
			}
			fmt.Println("done", words[0])
		}()
	}
	return lines.Err()
}

func handle(ctx context.Context, conn *pgx.Conn, name, kind, sql string) error {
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
		_, err := conn.PgConn().CopyFrom(ctx, strings.NewReader(strings.Repeat(line, 512)), sql)
		return err
	default:
		fmt.Println("started", name)
	}
	_, err := conn.Exec(ctx, sql)
	return err
}

func pauseRequest(name string) {
	fmt.Println("started", name)
	for {
		if _, err := os.Stat("resume"); err == nil {
			return
		}
		time.Sleep(pause)
	}
}
