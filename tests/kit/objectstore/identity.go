package objectstore

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// TokenPrefix starts each access token of [Metadata]. The identity's client ID follows.
const TokenPrefix = "secret-access-token-"

// Metadata is a stand-in for the managed identity endpoint of one VM's metadata service.
type Metadata struct {
	URL string

	mu          sync.Mutex
	clientIDs   []string
	unavailable bool
}

// ServeMetadata serves a VM without identities on a listener until the test ends.
func ServeMetadata(t *testing.T, l net.Listener) *Metadata {
	m := &Metadata{URL: "http://" + l.Addr().String()}
	s := httptest.NewUnstartedServer(m)
	_ = s.Listener.Close()
	s.Listener = l
	s.Start()
	t.Cleanup(s.Close)
	return m
}

// Assign replaces the VM's identities.
func (m *Metadata) Assign(clientIDs ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clientIDs = clientIDs
}

// SetUnavailable starts or ends an outage.
func (m *Metadata) SetUnavailable(unavailable bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unavailable = unavailable
}

// ServeHTTP implements http.Handler.
func (m *Metadata) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	refuse := func(text string) {
		http.Error(w, fmt.Sprintf(`{"error":"invalid_request","error_description":%q}`, text), http.StatusBadRequest)
	}
	switch id := r.FormValue("client_id"); {
	case m.unavailable:
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path != "/metadata/identity/oauth2/token", r.Header.Get("Metadata") != "true",
		r.FormValue("resource") != "https://storage.azure.com/":
		http.NotFound(w, r)
	case id == "" && len(m.clientIDs) > 1:
		refuse("Multiple user assigned identities exist")
	case len(m.clientIDs) == 0, id != "" && !slices.Contains(m.clientIDs, id):
		refuse("Identity not found")
	default:
		fmt.Fprintf(w, `{"access_token":%q}`, TokenPrefix+cmp.Or(id, m.clientIDs[0]))
	}
}

// Role is an identity's access to an Azure store.
type Role struct {
	ReadOnly bool
	// KeyLifetime, if set, replaces the requested lifetime of new user delegation keys.
	KeyLifetime time.Duration
}

// Grant assigns a role to an identity.
func (s *Store) Grant(clientID string, role Role) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roles[clientID] = role
}

func isDelegationRequest(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Get("comp") == "userdelegationkey"
}

func bearer(r *http.Request) string {
	return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "+TokenPrefix)
}

func delegationSecret(clientID, start, expiry string) []byte {
	sum := sha256.Sum256([]byte(clientID + start + expiry))
	return sum[:]
}

func (s *Store) issueDelegationKey(w http.ResponseWriter, clientID string, body []byte) {
	var info struct{ Start, Expiry time.Time }
	if xml.Unmarshal(body, &info) != nil || time.Until(info.Expiry) > 7*24*time.Hour {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	if lifetime := s.roles[clientID].KeyLifetime; lifetime != 0 {
		info.Expiry = time.Now().UTC().Add(lifetime)
	}
	start, expiry := info.Start.Format(time.RFC3339), info.Expiry.Format(time.RFC3339)
	fmt.Fprintf(w, "\ufeff%s<UserDelegationKey><SignedOid>%s</SignedOid><SignedTid>tenant</SignedTid><SignedStart>%s</SignedStart>"+
		"<SignedExpiry>%s</SignedExpiry><SignedService>b</SignedService><SignedVersion>2020-12-06</SignedVersion><Value>%s</Value>"+
		"</UserDelegationKey>", xml.Header, clientID, start, expiry,
		base64.StdEncoding.EncodeToString(delegationSecret(clientID, start, expiry)))
}

// identityError returns the error code for a request whose token or SAS is not accepted, or "".
func (s *Store) identityError(r *http.Request) string {
	q := r.URL.Query()
	role, granted := s.roles[cmp.Or(q.Get("skoid"), bearer(r))]
	switch {
	case !q.Has("sig") && !isDelegationRequest(r):
	case q.Has("sig") && !s.isValidSAS(q):
		return "AuthenticationFailed"
	case !granted, q.Has("sig") && role.ReadOnly && r.Method != http.MethodGet && r.Method != http.MethodHead:
		return "AuthorizationPermissionMismatch"
	}
	return ""
}

func (s *Store) isValidSAS(q url.Values) bool {
	mac := hmac.New(sha256.New, delegationSecret(q.Get("skoid"), q.Get("skt"), q.Get("ske")))
	fmt.Fprintf(mac, "%s\n%s\n%s\n/blob%s\n%s\n%s\n%s\n%s\n%s\n%s\n\n\n\n\n%s\n%s\n%s\n\n\n\n\n\n\n",
		q.Get("sp"), q.Get("st"), q.Get("se"), strings.TrimSuffix(s.base, "/"),
		q.Get("skoid"), q.Get("sktid"), q.Get("skt"), q.Get("ske"), q.Get("sks"), q.Get("skv"), q.Get("spr"), q.Get("sv"), q.Get("sr"))
	now := time.Now().UTC().Format(time.RFC3339) // sorts like the time
	return q.Get("sig") == base64.StdEncoding.EncodeToString(mac.Sum(nil)) && q.Get("st") <= now && now < min(q.Get("se"), q.Get("ske"))
}
