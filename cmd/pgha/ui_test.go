package main

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/creack/pty"

	"pgha/tests/kit/must"
)

func TestInterruptEndsPrompt(t *testing.T) {
	keyboard, tty, err := pty.Open()
	must.Succeed(t, err)
	defer tty.Close()
	defer keyboard.Close()
	_, err = keyboard.WriteString("y\n")
	must.Succeed(t, err)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	captureOutput(t, "", func() {
		os.Stdin = tty
		must.Succeed(t, confirm(ctx, false, "Continue?"))
		_, err = keyboard.WriteString("key\n")
		must.Succeed(t, err)
		if key, err := askSecret(ctx, "Key: "); key != "key" || err != nil {
			t.Errorf("got the secret %q, %v", key, err)
		}
		interrupt()
		if _, err := askSecret(ctx, "Key: "); !errors.Is(err, errDeclined) {
			t.Errorf("the prompt for a secret returned %v", err)
		}
		err = confirmClusterName(ctx, "", "shop")
	})
	if !errors.Is(err, errDeclined) {
		t.Errorf("got %v", err)
	}
}
