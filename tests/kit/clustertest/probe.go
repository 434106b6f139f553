package clustertest

import (
	"errors"
	"net"
	"net/http"
	"testing"
	"time"

	"pgha/tests/kit/testbed"
)

// Probe returns the status of a health endpoint, or 0 without a response.
func (c *Cluster) Probe(t *testing.T, host, path string) int {
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+net.JoinHostPort(c.Addr(host), "8405")+path, nil)
	client := http.Client{Timeout: 4 * time.Second, Transport: &http.Transport{DialContext: c.Lab.Dial, DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// AwaitProbe waits until a health endpoint returns a status.
func (c *Cluster) AwaitProbe(t *testing.T, host, path string, status int) {
	t.Helper()
	AwaitTrue(t, host+path+": "+http.StatusText(status), func() bool { return c.Probe(t, host, path) == status })
}

// AwaitTrue waits until ok returns true.
func AwaitTrue(t *testing.T, desc string, ok func() bool) {
	t.Helper()
	Must(t, testbed.Until(Within(t, Timeout), desc, func() error {
		if !ok() {
			return errors.New("not yet")
		}
		return nil
	}))
}
