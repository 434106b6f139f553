package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"pgha/api"
)

func isTerminal(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }

// printJSON writes v for programs.
func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	if err := e.Encode(v); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}

var errDeclined = errors.New("nothing was changed")

// confirm asks before something that cannot be taken back or that changes the
// host. Without a terminal there is nobody to ask.
func confirm(yes bool, question string) error {
	if yes {
		return nil
	}
	if !isTerminal(os.Stdin) {
		return fmt.Errorf("there is no terminal to ask on: run it with --yes (%w)", errDeclined)
	}
	fmt.Fprintf(os.Stderr, "%s [y/N] ", question)
	line, err := bufio.NewReader(os.Stdin).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read answer: %w", err)
	}
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return nil
	}
	return errDeclined
}

// confirmName is confirm for what is done to a whole cluster: its name has to be typed.
func confirmName(plan, cluster string) error {
	if !isTerminal(os.Stdin) {
		return fmt.Errorf("there is no terminal to ask on: run it with --yes (%w)", errDeclined)
	}
	fmt.Fprintf(os.Stderr, "%sTo go on, type the cluster's name (%s): ", plan, cluster)
	line, err := bufio.NewReader(os.Stdin).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read answer: %w", err)
	}
	if strings.TrimSpace(line) != cluster {
		return errDeclined
	}
	return nil
}

// progress tells on stderr what a command is doing or waiting for, a line a
// change, so that nobody stares at a silent screen.
type progress struct {
	start time.Time
	last  string
}

func newProgress() *progress { return &progress{start: time.Now()} }

func (p *progress) say(format string, args ...any) {
	text := api.Printable(fmt.Sprintf(format, args...))
	if text == p.last || text == "" {
		return
	}
	p.last = text
	fmt.Fprintf(os.Stderr, "  %5.1fs  %s\n", time.Since(p.start).Seconds(), text)
}
