package drivers

import (
	"cmp"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Route is the way from a client to the cluster.
type Route int

// The routes.
const (
	HostList     Route = iota // the data nodes' own addresses or names
	LoadBalancer              // one address; connections to a failed node stay open
	Floating                  // one address; the new holder resets the connections to a failed node
)

// CAFile is the name under which clients keep the output of pgha cert ca.
const CAFile = "pgha-ca.crt"

// systemCAFile is the trust store of Debian and Ubuntu. sslrootcert=system would need libpq 16.
const systemCAFile = "/etc/ssl/certs/ca-certificates.crt"

// Address is a host name or IP address, and a port.
type Address struct{ Host, Port string }

// Target describes a login and the state of the cluster.
type Target struct {
	User, Database string
	Route          Route
	// Addresses has the nodes that are up first: a client tries them in order, or takes only the first.
	Addresses []Address
	Profile   string
	// OwnCertificate is set if the server certificate is not from pgha's CA.
	OwnCertificate bool
	// Pooled is set if the addresses lead to the pooler in transaction mode.
	Pooled bool
	// PoolerPrepares and PoolerKeepsIntervalStyle describe the oldest PgBouncer of the cluster.
	PoolerPrepares, PoolerKeepsIntervalStyle bool
	// RejectsOptions is set if the addresses lead to the pooler in any mode, which refuses settings in a connection string.
	RejectsOptions bool
	// DirectPort, if set, leads past the pooler to the same server.
	DirectPort string
	Variant
}

// pastPooler returns the target on its direct port, if it has one.
func (t Target) pastPooler() Target {
	if t.DirectPort == "" {
		return t
	}
	t.Pooled, t.RejectsOptions = false, false
	t.Addresses = slices.Clone(t.Addresses)
	for i := range t.Addresses {
		t.Addresses[i].Port = t.DirectPort
	}
	return t
}

// view is a Target as the templates see it.
type view struct {
	Target
	Timers
	caPath string // replaces CAFile
}

func (v view) CA() string {
	if v.OwnCertificate {
		return systemCAFile
	}
	return cmp.Or(v.caPath, CAFile)
}

func (v view) Fields() Fields {
	return Fields{Host: v.Hosts(), Port: v.Ports(), Database: v.Database, User: v.User, SSLMode: "verify-full", SSLRootCert: v.CA()}
}

// NoPreparedStatements reports whether the driver must not prepare named statements.
func (v view) NoPreparedStatements() bool { return v.Pooled && !v.PoolerPrepares }

// UserTimeout is the value of TCP_USER_TIMEOUT, or 0. Linux also applies it while a live server reads nothing, so batch jobs lack it.
func (v view) UserTimeout() time.Duration {
	if v.Batch {
		return 0
	}
	return v.Silence
}

// ConnectAll is the timeout of a driver that times the whole list. UserTimeout ends its attempt on each silent host.
func (v view) ConnectAll() time.Duration {
	return v.Connect + v.UserTimeout()*time.Duration(max(len(v.Addresses)-1, 0))
}

// NpgsqlTimeout is never below the driver's default, because it also limits the wait for the pool.
func (v view) NpgsqlTimeout() time.Duration { return max(v.Connect, 15*time.Second) }

// StartupStatementTimeout is the statement_timeout that the connection itself sets, or 0.
func (v view) StartupStatementTimeout() time.Duration {
	if v.RejectsOptions {
		return 0
	}
	return v.statementTimeout()
}

func (v view) Hosts() string { return v.join(func(a Address) string { return a.Host }) }
func (v view) Ports() string { return v.join(func(a Address) string { return a.Port }) }

func (v view) HostPorts() string {
	return v.join(func(a Address) string { return net.JoinHostPort(a.Host, a.Port) })
}

// Location returns the part of a URL between the user and the parameters.
func (v view) Location() string { return v.HostPorts() + "/" + escape(v.Database) }

func (v view) join(format func(Address) string) string {
	var parts []string
	for _, a := range v.Addresses {
		parts = append(parts, format(a))
	}
	return strings.Join(parts, ",")
}

// escape encodes every reserved character, because the drivers disagree about "+" and others.
func escape(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }
