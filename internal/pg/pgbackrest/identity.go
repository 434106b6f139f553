package pgbackrest

import (
	"cmp"
	"errors"
	"regexp"
	"strings"

	"pgha/internal/base/azure"
)

// identityPrefix starts the ID of a [Key] that names a managed identity. A field of its own would be lost when an older node
// rewrites the settings.
const identityPrefix = "managed-identity:"

var clientIDRE = regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)

// CheckIdentity validates --identity and --client-id for a repository of this kind. hasKey says that an access key was given too.
func CheckIdentity(kind Kind, identity bool, clientID string, hasKey bool) error {
	switch {
	case !identity && clientID != "":
		return errors.New("--client-id selects a managed identity: add --identity")
	case identity && kind != Azure:
		return errors.New("--identity works only with a repository in Azure: name one as azure://ACCOUNT/CONTAINER, or omit --identity")
	case identity && hasKey:
		return errors.New("a managed identity needs no key: omit --key-file or --identity")
	case clientID != "" && !clientIDRE.MatchString(clientID): // not quoted: it may be a client secret
		return errors.New("--client-id must be a UUID of 36 characters: use the clientId that az identity show prints")
	}
	return nil
}

// IdentityKey returns a key without a secret that names an Azure managed identity. An empty clientID means the VM's default identity.
func IdentityKey(clientID string) Key { return Key{ID: identityPrefix + strings.ToLower(clientID)} }

// IsIdentity reports whether k is an [IdentityKey]. pgBackRest needs a SAS in its place.
func (k Key) IsIdentity() bool { return k.Secret == "" && strings.HasPrefix(k.ID, identityPrefix) }

// ClientID returns the client ID of an [IdentityKey].
func (k Key) ClientID() string { return strings.TrimPrefix(k.ID, identityPrefix) }

// Container returns an Azure store's container, at the address that pgBackRest uses.
func (s Store) Container() azure.Container {
	endpoint := cmp.Or(s.Endpoint, "blob.core.windows.net")
	address := s.Account + "." + endpoint
	if s.PathStyle {
		address = endpoint + "/" + s.Account
	}
	return azure.Container{ServiceURL: "https://" + address, Account: s.Account, Name: s.Bucket, CAFile: s.CA}
}

// ExplainRejection replaces the error for a rejected key if k is a managed identity whose SAS is new. Azure issues a user
// delegation key also to roles that cannot read or write.
func (k Key) ExplainRejection(err error) error {
	if e, ok := errors.AsType[*Error](err); ok && k.IsIdentity() && e.IsKeyRejected() {
		return &Error{Code: e.Code, Message: azure.ErrMissingRole.Error(), Output: e.Output}
	}
	return err
}
