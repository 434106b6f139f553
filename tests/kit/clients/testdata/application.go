// This file is the part of the Go applications that does not depend on the driver.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	insert       = "INSERT INTO client_writes (process, number) VALUES ($1, $2)"
	selectSample = "SELECT span, day, moment FROM client_samples WHERE id = $1"
	insertCopy   = "INSERT INTO client_samples (process, span, day, moment) VALUES ($1, $2, $3, $4)"
	pause        = 250 * time.Millisecond
)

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
	if err := a.open(ctx); err != nil { // connects only on demand
		return err
	}
	if lines.Text() == "serve" {
		return a.serve(ctx, lines)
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

func (a *application) serve(ctx context.Context, lines *bufio.Scanner) error {
	for lines.Scan() {
		words := strings.SplitN(lines.Text(), " ", 3)
		go func() {
			if err := a.handle(ctx, words[0], words[1], words[2]); err != nil {
				fmt.Println("failed", words[0], err)
				return
			}
			fmt.Println("done", words[0])
		}()
	}
	return lines.Err()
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
