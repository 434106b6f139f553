// Package objectstore is a fake object store that implements the parts of Azure Blob Storage and S3 that pgBackRest uses.
// Credentials are checked only as described in [Store.AcceptOnlyKey], and for a user delegation SAS.
package objectstore

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"encoding/xml"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// Protocol is an object store's API.
type Protocol string

// The supported protocols.
const (
	Azure Protocol = "azure"
	S3    Protocol = "s3"
)

// Store is an in-memory object store for a single test.
type Store struct {
	protocol Protocol
	base     string // path prefix
	t        *testing.T

	mu            sync.Mutex
	resumed       chan struct{} // closed when a hang ends; nil if not hanging
	errorCode     string        // if set, all requests fail with it
	acceptedKeyID string        // "" accepts any key
	objects       map[string][]byte

	override   override
	listedTime string          // of all Azure blobs; "" means a time in the past
	roles      map[string]Role // by client ID
}

type override struct {
	method, suffix string
	status         int
}

// New creates an empty store. base is the path prefix of all objects, such as /ACCOUNT/CONTAINER/.
func New(t *testing.T, protocol Protocol, base string) *Store {
	return &Store{protocol: protocol, base: base, t: t, objects: map[string][]byte{}, roles: map[string]Role{}}
}

// FailWith makes all requests fail with a protocol error code. "" restores normal operation.
func (s *Store) FailWith(code string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.errorCode = code
}

// Override answers requests with this method and path suffix with a fixed status and no body. An empty method ends that.
func (s *Store) Override(method, suffix string, status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.override = override{method, suffix, status}
}

// AcceptOnlyKey makes an S3 store reject all other access key IDs.
func (s *Store) AcceptOnlyKey(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acceptedKeyID = id
}

// SetModified sets the modification time that an Azure store lists for all blobs.
func (s *Store) SetModified(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listedTime = at.UTC().Format(http.TimeFormat)
}

// Hang makes the store accept requests but not respond until resume is called.
func (s *Store) Hang() (resume func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	resumed := make(chan struct{})
	s.resumed = resumed
	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.resumed = nil
		close(resumed)
	})
}

// listResponse combines the S3 and Azure listing formats. Each client reads its own fields.
type listResponse struct {
	XMLName  xml.Name
	Contents []struct {
		Key, LastModified string
		Size              int
	}
	CommonPrefixes []struct{ Prefix string }
	Blobs          struct {
		Blob []struct {
			Name       string
			Properties struct {
				Modified string `xml:"Last-Modified"`
				Size     int    `xml:"Content-Length"`
			}
		}
		BlobPrefix []struct{ Name string }
	}
	NextMarker, NextContinuationToken string // always empty: no pagination
	IsTruncated                       bool
}

// ServeHTTP implements http.Handler.
func (s *Store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the client disconnected
	}
	s.mu.Lock()
	resumed := s.resumed
	s.mu.Unlock()
	if resumed != nil {
		select {
		case <-resumed:
		case <-r.Context().Done():
			return
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	errorCode := cmp.Or(s.errorCode, s.identityError(r))
	if s.acceptedKeyID != "" && !strings.Contains(r.Header.Get("Authorization"), "Credential="+s.acceptedKeyID+"/") {
		errorCode = "InvalidAccessKeyId"
	}
	query := r.URL.Query()
	name, inside := strings.CutPrefix(strings.TrimSuffix(r.URL.Path, "/")+"/", s.base)
	name = strings.TrimSuffix(name, "/")
	switch {
	case r.Method == s.override.method && strings.HasSuffix(name, s.override.suffix):
		w.Header().Set("Content-Length", "0")
		w.Header().Set("Last-Modified", time.Unix(1e9, 0).UTC().Format(http.TimeFormat))
		w.WriteHeader(s.override.status)
	case errorCode != "":
		status := http.StatusForbidden
		if strings.HasPrefix(errorCode, "NoSuch") || strings.HasSuffix(errorCode, "NotFound") {
			status = http.StatusNotFound
		}
		if s.protocol == Azure {
			w.Header().Set("X-Ms-Error-Code", errorCode) // a response to HEAD has no body
		}
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", errorCode)
	case isDelegationRequest(r):
		s.issueDelegationKey(w, bearer(r), body)
	case !inside || r.Header.Get("Authorization") == "" && !query.Has("sig"):
		s.t.Errorf("%s %s: not in the bucket, or without a signature", r.Method, r.URL)
		w.WriteHeader(http.StatusBadRequest)
	case r.Method == http.MethodGet && (query.Has("list-type") || query.Get("comp") == "list"):
		s.list(w, query.Get("prefix"), query.Get("delimiter"))
	case r.Method == http.MethodPut && (r.URL.RawQuery == "" || query.Has("sig") && !query.Has("comp")):
		s.objects[name] = body
		w.WriteHeader(http.StatusCreated)
	case r.Method == http.MethodPost && query.Has("delete"):
		var names struct{ Object []struct{ Key string } }
		if err := xml.Unmarshal(body, &names); err != nil {
			s.t.Errorf("delete: %v", err)
		}
		for _, object := range names.Object {
			delete(s.objects, object.Key)
		}
		_, _ = io.WriteString(w, "<DeleteResult></DeleteResult>")
	case r.Method == http.MethodPost && query.Get("comp") == "batch":
		s.deleteBatch(w, string(body))
	case r.Method == http.MethodDelete:
		delete(s.objects, name)
		w.WriteHeader(http.StatusAccepted)
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
		data, exists := s.objects[name]
		if !exists {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		http.ServeContent(w, r, "", time.Unix(1e9, 0), strings.NewReader(string(data)))
	default:
		s.t.Errorf("%s %s is not known", r.Method, r.URL)
		w.WriteHeader(http.StatusNotImplemented)
	}
}

var batchedDelete = regexp.MustCompile(`DELETE ([^ ?]+)`)

// deleteBatch answers Azure's Blob Batch request, which pgBackRest 2.60 uses.
func (s *Store) deleteBatch(w http.ResponseWriter, body string) {
	w.Header().Set("Content-Type", "multipart/mixed; boundary=part")
	w.WriteHeader(http.StatusAccepted)
	for i, request := range batchedDelete.FindAllStringSubmatch(body, -1) {
		delete(s.objects, strings.TrimPrefix(request[1], s.base))
		fmt.Fprintf(w, "--part\r\nContent-Type: application/http\r\nContent-ID: %d\r\n\r\nHTTP/1.1 202 Accepted\r\n\r\n\r\n", i)
	}
	fmt.Fprint(w, "--part--\r\n")
}

func (s *Store) list(w io.Writer, prefix, delimiter string) {
	var out listResponse
	out.XMLName.Local = map[Protocol]string{S3: "ListBucketResult", Azure: "EnumerationResults"}[s.protocol]
	var dirs []string
	for name, data := range s.objects {
		rest, below := strings.CutPrefix(name, prefix)
		if !below {
			continue
		}
		if dir, _, deeper := strings.Cut(rest, "/"); deeper && delimiter != "" {
			dirs = append(dirs, prefix+dir+"/")
			continue
		}
		out.Contents = append(out.Contents, struct {
			Key, LastModified string
			Size              int
		}{name, "2026-12-21T14:00:00.000Z", len(data)})
		out.Blobs.Blob = append(out.Blobs.Blob, struct {
			Name       string
			Properties struct {
				Modified string `xml:"Last-Modified"`
				Size     int    `xml:"Content-Length"`
			}
		}{Name: name})
		p := &out.Blobs.Blob[len(out.Blobs.Blob)-1].Properties
		p.Modified, p.Size = cmp.Or(s.listedTime, "Mon, 21 Dec 2026 14:00:00 GMT"), len(data)
	}
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		out.CommonPrefixes = append(out.CommonPrefixes, struct{ Prefix string }{dir})
		out.Blobs.BlobPrefix = append(out.Blobs.BlobPrefix, struct{ Name string }{dir})
	}
	_ = xml.NewEncoder(w).Encode(out) // the client may have disconnected
}

// SelfSignedCert creates a self-signed CA certificate for localhost and also returns it as PEM.
func SelfSignedCert(t *testing.T) (tls.Certificate, string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{"localhost"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der},
		PrivateKey: key}, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// Serve serves the store over TLS on a listener until the test ends.
func (s *Store) Serve(l net.Listener, cert tls.Certificate) {
	server := httptest.NewUnstartedServer(s)
	_ = server.Listener.Close()
	server.Listener, server.TLS = l, &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}
	server.StartTLS()
	s.t.Cleanup(server.Close)
}
