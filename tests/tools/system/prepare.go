package main

import (
	"context"
	_ "embed"
	"fmt"
	"os"

	"pgha/tests/kit/cache"
	"pgha/tests/kit/machine"
)

//go:embed prepare.sh
var prepareScript string

// prepare creates the system in root unless a recent one exists. It is a step of its own, so that a system never expires between the
// installation of packages and the tests that need them.
func prepare(ctx context.Context, root, suite string) error {
	if cache.IsFresh(root) {
		return nil
	}
	fmt.Fprintf(os.Stderr, "Creating %s, which takes a few minutes.\n", root)
	base, err := machine.SuiteRoot(ctx, suite, machine.ExtraPackages...)
	if err != nil {
		return err
	}
	return cache.BuildRoot(ctx, root, prepareScript, base)
}
