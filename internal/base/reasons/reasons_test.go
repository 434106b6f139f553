package reasons

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

func TestAttachKeepsMessageAndCause(t *testing.T) {
	err := fmt.Errorf("n2: %w", CopyFailed.Attach(io.EOF))
	if err.Error() != "n2: EOF" || !errors.Is(err, io.EOF) {
		t.Errorf("the message or the cause is lost in %q", err)
	}
	if Of(err) != CopyFailed || !errors.Is(err, CopyFailed) || errors.Is(err, UnknownTask) {
		t.Errorf("got the reason %q, want only %q", Of(err), CopyFailed)
	}
}

func TestAttachNeedsErrorAndReason(t *testing.T) {
	if err := CopyFailed.Attach(nil); err != nil {
		t.Errorf("a success became %v", err)
	}
	if err := Reason("").Attach(io.EOF); errors.As(err, new(Reason)) || Of(nil) != "" {
		t.Errorf("%v has a reason", err)
	}
}
