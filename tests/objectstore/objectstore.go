// Package objectstore is an object store for tests: as much of the protocols of Azure's Blob
// Storage and of S3 as pgBackRest speaks. Of keys no more is checked than [Store.Take] says.
package objectstore

import (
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

// Protocol is how a store is spoken to.
type Protocol string

// The protocols.
const (
	Azure Protocol = "azure"
	S3    Protocol = "s3"
)

// Store is a store behind a network, of a test's own.
type Store struct {
	kind Protocol
	base string // of the paths
	t    *testing.T

	mu      sync.Mutex
	hangs   chan struct{} // closed when it answers again; nil: it does
	refuse  string        // the code with which all is refused; "": nothing is
	takes   string        // the ID of the only key that it takes; "": any
	objects map[string][]byte

	override override
}

type override struct {
	method, suffix string
	status         int
}

// New makes an empty store. base begins the paths of all that is in it, as /ACCOUNT/CONTAINER/.
func New(t *testing.T, kind Protocol, base string) *Store {
	return &Store{kind: kind, base: base, t: t, objects: map[string][]byte{}}
}

// Refuse has the store refuse all with a code of its protocol; "": nothing any more.
func (o *Store) Refuse(code string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.refuse = code
}

// Override answers requests with this method and path suffix with a fixed status and no body. An empty method ends that.
func (o *Store) Override(method, suffix string, status int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.override = override{method, suffix, status}
}

// Take has a store of S3 refuse all keys but the one with this ID.
func (o *Store) Take(id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.takes = id
}

// Hang has the store take what is asked, and not answer until answer is called.
func (o *Store) Hang() (answer func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	hangs := make(chan struct{})
	o.hangs = hangs
	return sync.OnceFunc(func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.hangs = nil
		close(hangs)
	})
}

// listed is an answer to a question for names. Each kind reads its part.
type listed struct {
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
	NextMarker, NextContinuationToken string // of a further answer: there is none
	IsTruncated                       bool
}

// ServeHTTP answers as the store.
func (o *Store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // who asked has gone
	}
	o.mu.Lock()
	hangs := o.hangs
	o.mu.Unlock()
	if hangs != nil {
		select {
		case <-hangs:
		case <-r.Context().Done():
			return
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	refuse := o.refuse
	if o.takes != "" && !strings.Contains(r.Header.Get("Authorization"), "Credential="+o.takes+"/") {
		refuse = "InvalidAccessKeyId"
	}
	query := r.URL.Query()
	name, inside := strings.CutPrefix(strings.TrimSuffix(r.URL.Path, "/")+"/", o.base)
	name = strings.TrimSuffix(name, "/")
	switch {
	case r.Method == o.override.method && strings.HasSuffix(name, o.override.suffix):
		w.Header().Set("Content-Length", "0")
		w.Header().Set("Last-Modified", time.Unix(1e9, 0).UTC().Format(http.TimeFormat))
		w.WriteHeader(o.override.status)
	case refuse != "":
		status := http.StatusForbidden
		if strings.HasPrefix(refuse, "NoSuch") || strings.HasSuffix(refuse, "NotFound") {
			status = http.StatusNotFound
		}
		if o.kind == Azure {
			w.Header().Set("X-Ms-Error-Code", refuse) // a response to HEAD has no body
		}
		w.WriteHeader(status)
		_, _ = fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", refuse)
	case !inside || r.Header.Get("Authorization") == "":
		o.t.Errorf("%s %s: not in the bucket, or without a signature", r.Method, r.URL)
		w.WriteHeader(http.StatusBadRequest)
	case r.Method == http.MethodGet && (query.Has("list-type") || query.Get("comp") == "list"):
		o.list(w, query.Get("prefix"), query.Get("delimiter"))
	case r.Method == http.MethodPut && (r.URL.RawQuery == ""):
		o.objects[name] = body
		w.WriteHeader(http.StatusCreated)
	case r.Method == http.MethodPost && query.Has("delete"):
		var names struct{ Object []struct{ Key string } }
		if err := xml.Unmarshal(body, &names); err != nil {
			o.t.Errorf("delete: %v", err)
		}
		for _, object := range names.Object {
			delete(o.objects, object.Key)
		}
		_, _ = io.WriteString(w, "<DeleteResult></DeleteResult>")
	case r.Method == http.MethodPost && query.Get("comp") == "batch":
		o.deleteBatch(w, string(body))
	case r.Method == http.MethodDelete:
		delete(o.objects, name)
		w.WriteHeader(http.StatusAccepted)
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
		data, there := o.objects[name]
		if !there {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		http.ServeContent(w, r, "", time.Unix(1e9, 0), strings.NewReader(string(data)))
	default:
		o.t.Errorf("%s %s is not known", r.Method, r.URL)
		w.WriteHeader(http.StatusNotImplemented)
	}
}

var batchedDelete = regexp.MustCompile(`DELETE ([^ ?]+)`)

// deleteBatch answers Azure's Blob Batch request, which pgBackRest 2.60 uses.
func (o *Store) deleteBatch(w http.ResponseWriter, body string) {
	w.Header().Set("Content-Type", "multipart/mixed; boundary=part")
	w.WriteHeader(http.StatusAccepted)
	for i, request := range batchedDelete.FindAllStringSubmatch(body, -1) {
		delete(o.objects, strings.TrimPrefix(request[1], o.base))
		fmt.Fprintf(w, "--part\r\nContent-Type: application/http\r\nContent-ID: %d\r\n\r\nHTTP/1.1 202 Accepted\r\n\r\n\r\n", i)
	}
	fmt.Fprint(w, "--part--\r\n")
}

func (o *Store) list(w io.Writer, prefix, delimiter string) {
	var out listed
	out.XMLName.Local = map[Protocol]string{S3: "ListBucketResult", Azure: "EnumerationResults"}[o.kind]
	var dirs []string
	for name, data := range o.objects {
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
		p.Modified, p.Size = "Mon, 21 Dec 2026 14:00:00 GMT", len(data)
	}
	slices.Sort(dirs)
	for _, dir := range slices.Compact(dirs) {
		out.CommonPrefixes = append(out.CommonPrefixes, struct{ Prefix string }{dir})
		out.Blobs.BlobPrefix = append(out.Blobs.BlobPrefix, struct{ Name string }{dir})
	}
	_ = xml.NewEncoder(w).Encode(out) // who asked may have gone
}

// Authority makes a certificate for localhost, which is its own authority, and gives that
// as PEM too.
func Authority(t *testing.T) (tls.Certificate, string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{"localhost"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

// Serve has the store answer on a listener, each with the certificate.
func (o *Store) Serve(l net.Listener, cert tls.Certificate) {
	s := httptest.NewUnstartedServer(o)
	_ = s.Listener.Close()
	s.Listener, s.TLS = l, &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}
	s.StartTLS()
	o.t.Cleanup(s.Close)
}
