package api

import "net/netip"

// FloatingReport describes the floating address that a data node holds while it is the primary.
type FloatingReport struct {
	Address netip.Addr   `json:"address"`
	Network netip.Prefix `json:"network,omitzero"`
	MAC     string       `json:"mac,omitempty"`
	Hook    bool         `json:"hook,omitempty"`
	Held    bool         `json:"held,omitempty"` // the node has the address, and has announced it or run the hook
}

// Floating is the state of one floating address. Only Address is set while no node holds it.
type Floating struct {
	Address   netip.Addr `json:"address"`
	Holder    string     `json:"holder,omitempty"`
	ReadWrite string     `json:"read_write,omitempty"` // host:port
	ReadOnly  string     `json:"read_only,omitempty"`
}

// String returns the address and its holder.
func (f Floating) String() string {
	if f.Holder == "" {
		return f.Address.String() + " (on no node)"
	}
	return f.Address.String() + " (on " + f.Holder + ")"
}
