package node

import "net/http"

// Access says whose requests an endpoint of the API answers.
type Access int

const (
	// Operator is root on this host: what can be asked through the unix socket alone.
	Operator Access = iota
	// Anyone needs no certificate: a host that joins has none yet.
	Anyone
	// Nodes hold the certificate of a node of this cluster, and may have left it: a
	// former member has to hear that it is one. The handler looks who asks.
	Nodes
	// Members are on the roster.
	Members
	// DataMembers are on the roster as data nodes: no witness.
	DataMembers
	// Readers are members, and people with the admin password or the operator's
	// certificate: what they ask for changes nothing.
	Readers
	// Scrapers are readers, and monitoring systems with their token.
	Scrapers
	// Browsers are let in by the page itself, which is small for who has not logged in.
	Browsers
)

// Endpoint is something that a part of the daemon answers. What is not for members
// alone has to be small: strangers may ask for it while a token is open.
type Endpoint struct {
	Pattern string // as [http.ServeMux] knows it
	Who     Access
	Serve   http.HandlerFunc
}

// May makes an endpoint for those who have this access.
func (a Access) May(pattern string, serve http.HandlerFunc) Endpoint {
	return Endpoint{Pattern: pattern, Who: a, Serve: serve}
}
