package ops

import (
	"encoding/json"
	"fmt"
	"regexp"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/node"
)

// Long returns spec with its [Spec.Command] function. Neither the command line nor the operation's result may hold a secret.
func Long[In any](spec Spec, command func(In) CommandLine) Spec {
	spec.Command = func(req json.RawMessage) string {
		var in In
		if json.Unmarshal(req, &in) != nil {
			return "" // the operation reports the error
		}
		return string(command(in))
	}
	return spec
}

// DescribeLong names a running long operation, or returns "". A reboot or a switchover may end it even if it holds no lock.
func DescribeLong(running []api.Operation) string {
	for _, o := range running {
		if o.Command != "" {
			return fmt.Sprintf("another operation is under way: %s by %s", o.Kind, o.Actor)
		}
	}
	return ""
}

// CommandLine is a command for a shell.
type CommandLine string

// Always returns the command line of an operation without arguments.
func Always(command CommandLine) func(node.None) CommandLine {
	return func(node.None) CommandLine { return command }
}

var plainWord = regexp.MustCompile(`^[\w.:/@+-]+$`)

// Arg appends an argument, unless it is empty.
func (c CommandLine) Arg(value string) CommandLine {
	switch {
	case value == "":
		return c
	case !plainWord.MatchString(value):
		value = remedy.Quote(value)
	}
	return c + " " + CommandLine(value)
}

// Flag appends a flag, if it is set.
func (c CommandLine) Flag(name string, isSet bool) CommandLine {
	if !isSet {
		return c
	}
	return c.Arg("--" + name)
}

// Option appends a flag with its value, unless the value is empty.
func (c CommandLine) Option(name, value string) CommandLine {
	return c.Flag(name, value != "").Arg(value)
}
