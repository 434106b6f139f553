package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pgha/tests/kit/cache"
	"pgha/tests/kit/machine"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "system:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 {
		return errors.New("usage: system SUITE [COMMAND...]")
	}
	suite, command := args[0], args[1:]
	if !slices.Contains(machine.Suites(), suite) {
		return fmt.Errorf("unknown system %q: choose one of %s", suite, strings.Join(machine.Suites(), ", "))
	}
	root := filepath.Join(cache.Dir(), "system-"+suite)
	if len(command) > 0 {
		return enter(root, suite, command)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return prepare(ctx, root, suite)
}
