package api

// LDAP describes the directory that checks the passwords of LDAP users. Without servers, LDAP is off.
type LDAP struct {
	Servers      []string `json:"servers"` // ldaps://HOST[:PORT], or ldap://HOST[:PORT] for StartTLS
	BaseDN       string   `json:"base_dn,omitempty"`
	Filter       string   `json:"filter,omitempty"`
	BindDN       string   `json:"bind_dn,omitempty"`       // empty for an anonymous search
	BindPassword string   `json:"bind_password,omitempty"` // never in an answer
	CA           string   `json:"ca,omitempty"`            // PEM; empty means the system's CAs
}
