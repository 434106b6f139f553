package main

import (
	"context"
	"fmt"
	"os"

	"pgha/api"
	"pgha/internal/base/textfile"
	"pgha/internal/model/cluster"
)

// isTypedInput reports whether the file at path is the operator's keyboard.
func isTypedInput(path string) bool { return path == "-" && isTerminal(os.Stdin) }

// readSecretFile reads a file that holds a secret of one line. On a terminal, "-" asks for it by its label and ends at Enter.
func readSecretFile(ctx context.Context, path, label string) (string, error) {
	if isTypedInput(path) {
		return askSecret(ctx, label+" (not shown): ")
	}
	return textfile.Read(path)
}

// valueQuestion asks for a value of a request.
type valueQuestion struct {
	label string
	value *string
}

// askForMissing asks each question whose value is empty.
func askForMissing(ctx context.Context, questions ...valueQuestion) (err error) {
	for _, q := range questions {
		if *q.value != "" {
			continue
		}
		*q.value, err = ask(ctx, q.label+": ")
		if err != nil {
			return err
		}
	}
	return nil
}

// checkDataNodeBeforeAsking spares the operator the questions of a command that this host would refuse. It returns the status.
func checkDataNodeBeforeAsking(ctx context.Context) (api.Status, error) {
	s, err := localClient().Status(ctx)
	if err != nil {
		return s, err
	}
	for _, m := range s.Members {
		if m.Name == s.SeenBy && m.Role == cluster.RoleWitness {
			return s, fmt.Errorf("%s is a witness: run this command on a data node", m.Name)
		}
	}
	return s, nil
}
