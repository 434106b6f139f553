package host

import (
	"net/http"
	"net/url"
	"testing"
)

// This fails if a version of Go reads the variables more than once.
func TestDisableDefaultProxy(t *testing.T) {
	const proxy = "http://proxy.invalid:3128"
	t.Setenv("HTTPS_PROXY", proxy)
	t.Setenv("https_proxy", proxy)
	t.Setenv("NO_PROXY", "localhost")
	t.Setenv("no_proxy", "localhost")
	DisableDefaultProxy()
	request := &http.Request{URL: &url.URL{Scheme: "https", Host: "10.0.0.12:2380"}}
	if got, err := http.ProxyFromEnvironment(request); got != nil || err != nil {
		t.Errorf("libraries get the proxy %v, %v", got, err)
	}
	if got, err := Proxy(request); err != nil || got == nil || got.String() != proxy {
		t.Errorf("notifications get the proxy %v, %v", got, err)
	}
}
