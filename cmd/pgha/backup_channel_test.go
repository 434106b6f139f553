package main

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackupChannelEndsOnlyWhenStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, writer := io.Pipe()
		relay := func(in io.Reader) error {
			_, err := io.Copy(writer, in)
			return err
		}
		if err := relayUntilStalled(strings.NewReader("WAL"), relay); err == nil || !strings.Contains(err.Error(), "accepted no WAL") {
			t.Errorf("with a frozen node: %v", err)
		}
		_ = reader.Close()
		idle, source := io.Pipe()
		time.AfterFunc(time.Hour, func() { _ = source.Close() })
		if err := relayUntilStalled(idle, relay); err != nil {
			t.Errorf("with an idle pgBackRest: %v", err)
		}
	})
}
