package api

import (
	"fmt"
	"time"
)

// ServerCertRequest installs, renews or removes the certificate of an external CA that the data nodes present to clients.
type ServerCertRequest struct {
	PEM    string   `json:"pem,omitempty"`   // the private key, the certificate and its chain
	Hosts  []string `json:"hosts,omitempty"` // for connection strings; default: the previous hosts, or the certificate's names
	Remove bool     `json:"remove,omitempty"`
}

func serverCertExpiry(left time.Duration) (message, remedy string) {
	message = "the server certificate for clients expires in " + Age(left)
	if left <= 0 {
		message = fmt.Sprintf("the server certificate for clients expired %s ago, and clients get pgha's certificate instead", Age(-left))
	}
	return message, "renew the certificate at its CA, then run pgha cert install FILE..."
}
