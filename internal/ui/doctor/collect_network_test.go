package doctor

import (
	"errors"
	"io"
	"syscall"
	"testing"
	"testing/synctest"
)

func TestProbeAcrossRestart(t *testing.T) {
	for name, results := range map[string][]error{
		"reachable":               {nil},
		"stopped":                 {syscall.ECONNREFUSED, syscall.ECONNREFUSED},
		"silent":                  {syscall.ETIMEDOUT},
		"restarted":               {syscall.ECONNRESET, nil},
		"closed in the handshake": {io.EOF, nil},
		"reset by a firewall":     {syscall.ECONNRESET, syscall.ECONNRESET},
	} {
		synctest.Test(t, func(t *testing.T) {
			calls := 0
			err := probeAcrossRestart(t.Context(), func() error {
				calls++
				return results[min(calls, len(results))-1]
			})
			if want := results[len(results)-1]; calls != len(results) || !errors.Is(err, want) {
				t.Errorf("%s: %v after %d probes, want %v after %d", name, err, calls, want, len(results))
			}
		})
	}
}
