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

// printJSON writes v as indented JSON.
func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	if err := e.Encode(v); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}

var errDeclined = errors.New("nothing was changed")

// confirm prompts before an action that is irreversible or changes the host, unless yes is set. Without a terminal, the prompt fails.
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

// confirmClusterName is like confirm for cluster-wide actions: the operator must type the cluster's name.
func confirmClusterName(plan, cluster string) error {
	if !isTerminal(os.Stdin) {
		return fmt.Errorf("there is no terminal to ask on: run it with --yes (%w)", errDeclined)
	}
	fmt.Fprintf(os.Stderr, "%sTo continue, type the cluster's name (%s): ", plan, cluster)
	line, err := bufio.NewReader(os.Stdin).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read answer: %w", err)
	}
	if strings.TrimSpace(line) != cluster {
		return errDeclined
	}
	return nil
}

// progress prints a command's current activity to stderr, one line per change, so that long waits are not silent.
type progress struct {
	start time.Time
	last  string
}

func newProgress() *progress { return &progress{start: time.Now()} }

func (p *progress) printf(format string, args ...any) {
	text := api.Printable(fmt.Sprintf(format, args...))
	if text == p.last || text == "" {
		return
	}
	p.last = text
	fmt.Fprintf(os.Stderr, "  %5.1fs  %s\n", time.Since(p.start).Seconds(), text)
}
