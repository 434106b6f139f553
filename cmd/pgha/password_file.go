package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
)

// passwordFromFile returns the text of a password file without the line break and the blank lines at its end. Spaces around the password
// are usually an accident, but may belong to it, so they cause a warning.
func passwordFromFile(warnings io.Writer, text string) string {
	password, rest, _ := strings.Cut(text, "\n")
	if strings.TrimSpace(rest) != "" {
		return strings.TrimRight(text, "\r\n") // the caller decides about several lines
	}
	password = strings.TrimRight(password, "\r")
	if password != strings.TrimSpace(password) {
		fmt.Fprintln(warnings, "pgha: the password in the file begins or ends with white space, which counts as a part of it")
	}
	return password
}

// readPasswordFromStdin reads one line, for which it asks on a terminal.
func readPasswordFromStdin(ctx context.Context) (string, error) {
	if !isTerminal(os.Stdin) {
		return readPasswordLine(os.Stdin)
	}
	typed, err := readSecretFile(ctx, "-", "Password")
	if err != nil {
		return "", err
	}
	return readPasswordLine(strings.NewReader(typed))
}
