package azure

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"
)

const (
	storageVersion = "2020-12-06"       // determines the signed fields
	sasLifetime    = 6 * 24 * time.Hour // Azure's limit is 7 days
	maxClockSkew   = 15 * time.Minute
)

// Container is a container in Blob Storage.
type Container struct {
	ServiceURL    string // of the account's Blob service, without a trailing slash
	Account, Name string
	CAFile        string // "" means the system's CAs
	CA            string // certificates in PEM that replace CAFile, or ""
}

// SAS is a user delegation shared access signature for one container.
type SAS struct {
	Token   string    `json:"token"` // a secret URL query
	Issued  time.Time `json:"issued"`
	Expires time.Time `json:"expires"`
}

// delegationKey is the response to Get User Delegation Key.
type delegationKey struct {
	SignedOid, SignedTid, SignedStart, SignedExpiry, SignedService, SignedVersion, Value string
}

// NewSAS signs a SAS with which the VM's managed identity can read, write, list and delete in c. Errors contain no secret.
func (m Metadata) NewSAS(ctx context.Context, clientID string, c Container) (SAS, error) {
	token, err := m.storageToken(ctx, clientID)
	if err != nil {
		return SAS{}, err
	}
	now := time.Now().UTC()
	response, err := c.requestDelegationKey(ctx, token, now)
	if err != nil {
		return SAS{}, err
	}
	return c.sign(response, now)
}

func (c Container) requestDelegationKey(ctx context.Context, token string, now time.Time) ([]byte, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if c.CAFile != "" {
		config.RootCAs = x509.NewCertPool()
		certificates := []byte(c.CA)
		if c.CA == "" {
			certificates, _ = os.ReadFile(c.CAFile) // reported like an empty file
		}
		if !config.RootCAs.AppendCertsFromPEM(certificates) {
			return nil, fmt.Errorf("the repository's CA file %s is missing or holds no certificate: copy it to this host", c.CAFile)
		}
	}
	body := fmt.Sprintf("%s<KeyInfo><Start>%s</Start><Expiry>%s</Expiry></KeyInfo>", xml.Header,
		now.Add(-maxClockSkew).Format(time.RFC3339), now.Add(sasLifetime).Format(time.RFC3339))
	address := c.ServiceURL + "/?restype=service&comp=userdelegationkey"
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/xml"},
		"X-Ms-Version": {storageVersion}, "X-Ms-Date": {now.Format(http.TimeFormat)}}
	// pgBackRest uses no proxy either, and the token must not follow a redirect.
	resp, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("cannot reach %s (%w): check the network and the repository's address", c.ServiceURL, err)
	}
	defer func() { _ = resp.Body.Close() }()
	switch code := resp.Header.Get("X-Ms-Error-Code"); {
	case resp.StatusCode == http.StatusOK:
		return io.ReadAll(io.LimitReader(resp.Body, maxResponseSize))
	case code == "AuthorizationPermissionMismatch":
		return nil, ErrMissingRole
	case code == "AuthorizationFailure":
		return nil, fmt.Errorf("the storage account %s denies access from this host: allow its subnet in the account's firewall", c.Account)
	default:
		return nil, fmt.Errorf("the storage account %s issued no user delegation key (status %d, code %.60q): check this host's clock "+
			"and that the account is in the identity's tenant, then try again", c.Account, resp.StatusCode, code)
	}
}

// ErrMissingRole reports an identity that the storage account knows but does not authorize.
var ErrMissingRole = errors.New("this VM's managed identity may not use the storage account: assign it the role " +
	"Storage Blob Data Contributor on the account, not only on the container. A new role can take 10 minutes to apply")

// sign returns a SAS that lasts as long as the user delegation key in response.
func (c Container) sign(response []byte, now time.Time) (SAS, error) {
	var k delegationKey
	xmlErr := xml.Unmarshal(response, &k)
	secret, keyErr := base64.StdEncoding.DecodeString(k.Value)
	expires, timeErr := time.Parse(time.RFC3339, k.SignedExpiry)
	if errors.Join(xmlErr, keyErr, timeErr) != nil || len(secret) == 0 { // these errors may quote the key
		return SAS{}, fmt.Errorf("%s returned an unreadable user delegation key: check the repository's address", c.ServiceURL)
	}
	if !expires.After(now) {
		return SAS{}, fmt.Errorf("%s returned an expired user delegation key: check this host's clock", c.ServiceURL)
	}
	query := url.Values{
		"sp": {"racwdl"}, "st": {k.SignedStart}, "se": {k.SignedExpiry}, "spr": {"https"}, "sv": {storageVersion}, "sr": {"c"},
		"skoid": {k.SignedOid}, "sktid": {k.SignedTid}, "skt": {k.SignedStart}, "ske": {k.SignedExpiry},
		"sks": {k.SignedService}, "skv": {k.SignedVersion},
	}
	lines := []string{query.Get("sp"), query.Get("st"), query.Get("se"), "/blob/" + c.Account + "/" + c.Name}
	for name := range strings.FieldsSeq("skoid sktid skt ske sks skv saoid suoid scid sip spr sv sr snapshot ses rscc rscd rsce rscl rsct") {
		lines = append(lines, query.Get(name))
	}
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(strings.Join(lines, "\n")))
	query.Set("sig", base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	return SAS{Token: query.Encode(), Issued: now, Expires: expires}, nil
}
