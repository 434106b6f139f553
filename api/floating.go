package api

import "net/netip"

// FloatingReport describes the floating address that a data node holds while it is the primary.
type FloatingReport struct {
	Address netip.Addr   `json:"address"`
	Network netip.Prefix `json:"network,omitzero"`
	MAC     string       `json:"mac,omitempty"`
	Hook    bool         `json:"hook,omitempty"`
	Held    bool         `json:"held,omitempty"` // the node has the address, and has announced it or run the hook
	// Link is empty in the report of version 0.3.0.
	Link LinkState `json:"link,omitempty"`
	// Resets is set if the node accepts the holder's list of connections, and can reset them when it takes the address.
	Resets bool `json:"resets,omitempty"`
	// Connections is the length of the last list that the node has received.
	Connections int `json:"connections,omitempty"`
}

// LinkState is the state of the interface for a floating address.
type LinkState string

// The states of a link.
const (
	LinkUp         LinkState = "up"
	LinkRecovering LinkState = "recovering" // up, but recently down
	LinkDown       LinkState = "down"
)

// Floating is the state of one floating address. Only Address is set while no node holds it.
type Floating struct {
	Address   netip.Addr `json:"address"`
	Holder    string     `json:"holder,omitempty"`
	ReadWrite string     `json:"read_write,omitempty"` // host:port
	ReadOnly  string     `json:"read_only,omitempty"`
	// Connections is how many connections a failover would reset: the shortest list among the answering replicas of the holder's site.
	Connections int `json:"connections,omitempty"`
}

// String returns the address and its holder.
func (f Floating) String() string {
	if f.Holder == "" {
		return f.Address.String() + " (on no node)"
	}
	return f.Address.String() + " (on " + f.Holder + ")"
}
