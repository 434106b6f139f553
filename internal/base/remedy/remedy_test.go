package remedy

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

func TestSplitFindsWrappedCommand(t *testing.T) {
	err := fmt.Errorf("read the key: %w", With(io.EOF, "echo 'a: b'"))
	if err.Error() != "read the key: EOF: echo 'a: b'" || !errors.Is(err, io.EOF) {
		t.Errorf("the message or the cause is lost in %q", err)
	}
	if cause, command := Split(err); cause != "read the key: EOF" || command != "echo 'a: b'" {
		t.Errorf("got the cause %q and the command %q", cause, command)
	}
}

func TestWithNeedsErrorAndCommand(t *testing.T) {
	if err := With(nil, Fix); err != nil {
		t.Errorf("a success became %v", err)
	}
	if cause, command := Split(With(io.EOF, "")); cause != "EOF" || command != "" {
		t.Errorf("got the cause %q and the command %q", cause, command)
	}
}

func TestQuote(t *testing.T) {
	for text, want := range map[string]string{
		"/var/lib/pgha": "/var/lib/pgha", "": "''", "a b": "'a b'", "a$(b)c": "'a$(b)c'", "it's": `'it'\''s'`,
	} {
		if got := Quote(text); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
