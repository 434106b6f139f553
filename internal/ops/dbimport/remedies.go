package dbimport

import (
	"fmt"
	"regexp"
	"strings"

	"pgha/internal/pg/postgres"
)

// replicationError adds the last error of the subscription's workers to err, if PostgreSQL's log on this node has one.
func (j *job) replicationError(err error) error {
	if j.logTail == nil {
		return err
	}
	workers, last := map[string]bool{}, ""
	for _, l := range postgres.ParseLogLines(j.logTail()) {
		switch {
		case strings.Contains(l.Text, `subscription "`+j.Name):
			workers[l.PID] = true
		case workers[l.PID] && l.Severity == "ERROR":
			last = l.Text
		}
	}
	if last == "" {
		return err
	}
	return fmt.Errorf("%w. Its last error was: %.500s", err, last)
}

// unqualifiedNamePattern matches PostgreSQL's errors about a name without a schema.
var unqualifiedNamePattern = regexp.MustCompile(`(function [^ .(]+\(.*\)|(relation|type|dictionary|configuration) "[^".]+") does not exist`)

// A fixed path could break the function on the source, which the application still uses.
const searchPathRemedy = "The import runs with an empty search_path. On the source, in a session with the application's search_path, " +
	"give the calling function its own, unless its callers use different paths: ALTER FUNCTION NAME SET search_path FROM CURRENT"

// withRemedy adds advice to the errors that repeating the command cannot cure.
func withRemedy(err error) error {
	switch {
	case err == nil:
		return nil
	case isWrongPassword(err), strings.Contains(err.Error(), "no password supplied"):
		return fmt.Errorf("%w. The source has rejected the password: %s", err, rejectedRemedy)
	case unqualifiedNamePattern.MatchString(err.Error()):
		return fmt.Errorf("%w. %s. Then run pgha import abort and start again", err, searchPathRemedy)
	case strings.Contains(err.Error(), "missing replicated column"):
		return fmt.Errorf("%w. The source has written rows while its schema was changed: run pgha import abort and start again", err)
	}
	return err
}
