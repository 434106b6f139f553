package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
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
func confirm(ctx context.Context, yes bool, question string) error {
	if yes {
		return nil
	}
	answer, err := ask(ctx, question+" [y/N] ")
	if answer = strings.ToLower(answer); err == nil && answer != "y" && answer != "yes" {
		return errDeclined
	}
	return err
}

// confirmClusterName is like confirm for cluster-wide actions: the operator must type the cluster's name.
func confirmClusterName(ctx context.Context, plan, cluster string) error {
	answer, err := ask(ctx, fmt.Sprintf("%sTo continue, type the cluster's name (%s): ", plan, cluster))
	if err == nil && answer != cluster {
		return errDeclined
	}
	return err
}

// ask prints prompt and returns the operator's answer without surrounding space.
func ask(ctx context.Context, prompt string) (string, error) {
	if !isTerminal(os.Stdin) {
		return "", fmt.Errorf("there is no terminal to ask on: run it with --yes (%w)", errDeclined)
	}
	fmt.Fprint(os.Stderr, screenOf(os.Stderr).layOut(strings.TrimSuffix(prompt, " "))+" ")
	input := bufio.NewReader(os.Stdin)
	line, err := awaitAnswer(ctx, func() ([]byte, error) { return input.ReadBytes('\n') })
	if errors.Is(err, io.EOF) {
		return line, nil
	}
	return line, err
}

// askSecret is like ask, without echo.
func askSecret(ctx context.Context, prompt string) (string, error) {
	fd := int(os.Stdin.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	fmt.Fprint(os.Stderr, prompt)
	secret, err := awaitAnswer(ctx, func() ([]byte, error) { return term.ReadPassword(fd) })
	fmt.Fprintln(os.Stderr)
	return secret, errors.Join(err, term.Restore(fd, state)) // an abandoned read leaves the echo off
}

// awaitAnswer lets a signal decline: Ctrl-C does not end a read, and behind sudo's own terminal a hangup need not end it either.
func awaitAnswer(ctx context.Context, read func() ([]byte, error)) (string, error) {
	var line []byte
	var err error
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		line, err = read()
	}()
	select {
	case <-answered:
	case <-hangups:
		return "", fmt.Errorf("the terminal was lost before the confirmation (%w)", errDeclined)
	case <-ctx.Done():
		return "", errDeclined
	}
	if err != nil {
		err = fmt.Errorf("read answer: %w", err)
	}
	return strings.TrimSpace(string(line)), err
}
