package host

import (
	"net/http"
	"net/url"
	"os"

	"golang.org/x/net/http/httpproxy"
)

// DisableDefaultProxy makes [http.ProxyFromEnvironment] return no proxy in this process, because etcd's peer transport calls it and
// has no setting. That function reads the environment only once, so call this first. The variables remain for [Proxy], for programs such
// as apt, and for the next version after an upgrade.
func DisableDefaultProxy() {
	for _, name := range []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"} {
		if value, isSet := os.LookupEnv(name); isSet {
			_ = os.Unsetenv(name) // both calls fail only for an invalid name
			defer func() { _ = os.Setenv(name, value) }()
		}
	}
	_, _ = http.ProxyFromEnvironment(&http.Request{URL: &url.URL{}})
}

// Proxy returns the environment's proxy for a request that leaves the cluster, or nil.
func Proxy(r *http.Request) (*url.URL, error) { return httpproxy.FromEnvironment().ProxyFunc()(r.URL) }
