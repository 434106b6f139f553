package pgbackrest

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"

	"pgha/internal/base/azure"
)

// maxKeyBytes limits a key's text. A connection string with a SAS has about 600 bytes.
const maxKeyBytes = 8 << 10

// secretRE matches the secret in a SAS or an Azure connection string, also if the text is URL-encoded.
var secretRE = regexp.MustCompile(`(?i)((?:\bsig|%26sig|AccountKey)(?:=|%3D))[^&;'"\s]+`)

// LooksLikeKey reports whether an argument seems to be an Azure key in the wrong place. An error must not repeat it.
func LooksLikeKey(text string) bool {
	return secretRE.MatchString(text) || strings.HasSuffix(text, "==")
}

// ParseAzureKey extracts the account key or SAS token from any form that the Azure portal or CLI prints: an account key, a SAS
// token, a SAS URL or a connection string. Errors never contain the text.
func ParseAzureKey(text string) (string, error) {
	text = strings.Trim(strings.TrimSpace(text), `"'`)
	if len(text) > maxKeyBytes || !isConfigValue(text) {
		return "", fmt.Errorf("the Azure key must be one line of at most %d KB: copy it again from the portal", maxKeyBytes>>10)
	}
	for field := range strings.SplitSeq(text, ";") {
		name, value, _ := strings.Cut(strings.TrimSpace(field), "=")
		if strings.EqualFold(name, "AccountKey") || strings.EqualFold(name, "SharedAccessSignature") {
			text = value
		}
	}
	if _, query, found := strings.Cut(text, "?"); found {
		text = query
	}
	if accountKeyRE.MatchString(text) {
		return text, nil
	}
	if token, err := url.ParseQuery(text); err != nil || token.Get("sig") == "" || !tokenRE.MatchString(text) {
		return "", errors.New("the Azure key is not a complete account key, SAS token, SAS URL or connection string: " +
			"copy it again from the portal")
	}
	// Some tools print the signature unescaped. pgBackRest rejects a second "=" and reads "+" as a space.
	fields := strings.Split(text, "&")
	for i, field := range fields {
		if signature, found := strings.CutPrefix(field, "sig="); found {
			fields[i] = "sig=" + strings.NewReplacer("=", "%3D", "+", "%2B").Replace(signature)
		}
	}
	return strings.Join(fields, "&"), nil
}

var (
	accountKeyRE = regexp.MustCompile(`^[A-Za-z0-9+/]+={0,2}$`)
	tokenRE      = regexp.MustCompile(`^[a-z]+=[^&?'"\s]*(&[a-z]+=[^&?'"\s]*)+$`)
)

// isSAS reports whether the key is a SAS token. An account key can end with "sig==", but contains no "&".
func (k Key) isSAS() bool {
	return strings.Contains(k.Secret, "sig=") && strings.Contains(k.Secret, "&")
}

// token returns the fields of a SAS token, or nil for another key.
func (k Key) token() url.Values {
	if !k.isSAS() {
		return nil
	}
	token, _ := url.ParseQuery(strings.TrimPrefix(k.Secret, "?")) // malformed fields are omitted
	return token
}

// Expiry returns the key's expiry time, or zero if the key states none. A user delegation SAS expires with its signing key (ske)
// at the latest.
func (k Key) Expiry() (earliest time.Time) {
	for _, field := range []string{"se", "ske"} {
		for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", time.DateOnly} { // the formats that Azure accepts
			if at, err := time.Parse(layout, k.token().Get(field)); err == nil && (earliest.IsZero() || at.Before(earliest)) {
				earliest = at.UTC()
			}
		}
	}
	return earliest
}

// CheckForBackups refuses a SAS that has expired or lacks a permission that backups need.
func (k Key) CheckForBackups(now time.Time) error {
	if expiry := k.Expiry(); !expiry.IsZero() && !now.Before(expiry) {
		return fmt.Errorf("the SAS expired at %s UTC: create a new SAS and pass it with --key-file", expiry.Format(time.DateTime))
	}
	granted := k.token().Get("sp")
	if granted == "" { // not a SAS, or a stored access policy holds the permissions
		return nil
	}
	var missing []string
	for _, permission := range []string{"read", "write", "list", "delete"} {
		if !strings.Contains(granted, permission[:1]) {
			missing = append(missing, permission)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("the SAS lacks the permission to %s, so backups would fail: "+
			"create a SAS with read, write, list and delete, and pass it with --key-file", strings.Join(missing, " and "))
	}
	return nil
}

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

// ExplainRejection replaces the error for a rejected key if k is an SSH key, or a managed identity whose SAS is new. Azure issues a user
// delegation key also to roles that cannot read or write.
func (k Key) ExplainRejection(err error) error {
	switch e, ok := errors.AsType[*Error](err); {
	case ok && k.IsIdentity() && e.IsKeyRejected():
		return &Error{Code: e.Code, Message: azure.ErrMissingRole.Error(), Output: e.Output}
	case ok && e.Message == msgSSHKeyRejected:
		return &Error{Code: e.Code, Message: sshKeyRejected + ". " + k.HowToAuthorize(), Output: e.Output}
	}
	return err
}
