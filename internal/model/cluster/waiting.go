package cluster

import (
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/google/uuid"

	"pgha/internal/model/pki"
)

// Waiting answers [PathHello] on a host that is no member yet, so that the others know that
// it holds no cluster. Only who knows one of the secrets can tell that it is true.
type Waiting struct {
	Node    string
	Plan    string // which cluster it waits for
	Version string // of pgha
	Secrets []SharedSecret

	pin [32]byte
	srv *http.Server
}

// waitingRequest bounds a question and its answer.
const waitingRequest = 10 * time.Second

// Start serves on l until Close, with a CA that ends with it.
func (w *Waiting) Start(l net.Listener) error {
	cert, err := w.certificate()
	if err != nil {
		return fmt.Errorf("answer the other hosts: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+PathHello, w.hello)
	w.srv = &http.Server{
		Handler: mux, ReadTimeout: waitingRequest, WriteTimeout: waitingRequest, MaxHeaderBytes: 16 << 10,
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError), // who hangs up asks again
	}
	w.srv.SetKeepAlivesEnabled(false)
	conf := &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}}
	go func() { _ = w.srv.Serve(tls.NewListener(l, conf)) }() // ends with Close
	return nil
}

// Close ends it, and frees the port.
func (w *Waiting) Close() error { return w.srv.Close() }

func (w *Waiting) certificate() (tls.Certificate, error) {
	id, err := uuid.NewRandom()
	if err != nil {
		return tls.Certificate{}, err
	}
	now := time.Now()
	ca, err := pki.NewCA(id.String(), "waiting", now)
	if err != nil {
		return tls.Certificate{}, err
	}
	if w.pin, err = pki.PinOf(ca.CertPEM()); err != nil {
		return tls.Certificate{}, err
	}
	key, csr, err := pki.NewKeyAndCSR(w.Node)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := ca.Sign(csr, pki.LeafSpec{Identity: pki.Identity{ClusterID: id.String(), Node: w.Node, Role: pki.RoleNode}, CommonName: w.Node, DNSNames: []string{w.Node}}, now)
	if err != nil {
		return tls.Certificate{}, err
	}
	cert, err := tls.X509KeyPair(leaf, key)
	if err != nil {
		return cert, err
	}
	block, _ := pem.Decode(ca.CertPEM())
	cert.Certificate = append(cert.Certificate, block.Bytes)
	return cert, nil
}

func (w *Waiting) hello(rw http.ResponseWriter, r *http.Request) {
	h := Hello{Node: w.Node, Version: w.Version, Waiting: true, Time: time.Now().UTC()}
	id, nonce := question(r)
	var err error
	if i := slices.IndexFunc(w.Secrets, func(s SharedSecret) bool { return s.ID == id }); i >= 0 && len(nonce) == nonceLen {
		h.Said, err = swear(w.Secrets[i].key, nonce, w.pin, Statement{Node: w.Node, Plan: w.Plan})
	}
	body, merr := json.Marshal(h)
	if err != nil || merr != nil {
		http.Error(rw, "internal error", http.StatusInternalServerError)
		return
	}
	writeJSON(rw, http.StatusOK, body)
}
