package main

import (
	"errors"
	"os"
	"testing"
)

func TestBlockedChannelEndsWithItsReader(t *testing.T) {
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := runWhileRead(writer, func() error { return os.ErrPermission }); !errors.Is(err, os.ErrPermission) {
		t.Errorf("a refused channel returned %v", err)
	}
	ctx := t.Context()
	err = runWhileRead(writer, func() error {
		err := reader.Close()
		<-ctx.Done()
		return err
	})
	if err := errors.Join(err, writer.Close()); err != nil {
		t.Error(err)
	}
}
