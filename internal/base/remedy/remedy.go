// Package remedy lets an error carry the command that repairs its cause, so that status can offer that command as the next step.
// A command is one line that root can paste into a shell on the affected host. It has no placeholders and no prose.
package remedy

import (
	"errors"
	"strings"
)

// Fix repairs what pgha owns on this host. It shows its plan and asks first.
const Fix = "pgha doctor --fix"

// With returns err with a command, which also ends its message. It returns err itself if that is nil or the command is empty.
func With(err error, command string) error {
	if err == nil || command == "" {
		return err
	}
	return withCommand{err, command}
}

// Split returns the message of err without the command at its end, and the first command in its tree, or "".
func Split(err error) (cause, command string) {
	if err == nil {
		return "", ""
	}
	found, ok := errors.AsType[withCommand](err)
	if !ok {
		return err.Error(), ""
	}
	return strings.TrimSuffix(err.Error(), separator+found.command), found.command
}

const separator = ": "

type withCommand struct {
	cause   error
	command string
}

func (w withCommand) Error() string { return w.cause.Error() + separator + w.command }
func (w withCommand) Unwrap() error { return w.cause }

// plainCharacters have no special meaning to a shell.
const plainCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_=./"

// Quote returns text as one word of a shell command.
func Quote(text string) string {
	if text != "" && strings.Trim(text, plainCharacters) == "" {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
