package main

import (
	"fmt"
	"io"
	"time"
)

// pushStallTimeout equals the protocol-timeout of archive-push, which does not end a blocked write.
const pushStallTimeout = 15 * time.Second

// relayUntilStalled runs relay, and gives up if relay stops reading. Otherwise a node that freezes during a transfer would block
// WAL archiving for minutes, and the channel would outlive a killed pgBackRest.
func relayUntilStalled(in io.Reader, relay func(io.Reader) error) error {
	done, stalled := make(chan error, 1), time.NewTimer(pushStallTimeout)
	go func() { done <- relay(stallReader{in, stalled}) }()
	select {
	case err := <-done:
		return err
	case <-stalled.C:
		return fmt.Errorf("the other data node accepted no WAL for %s: see pgha status", pushStallTimeout)
	}
}

// stallReader runs a timer between reads.
type stallReader struct {
	in    io.Reader
	timer *time.Timer
}

// Read implements io.Reader.
func (r stallReader) Read(p []byte) (int, error) {
	r.timer.Stop()
	defer r.timer.Reset(pushStallTimeout)
	return r.in.Read(p)
}
