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

// WaitingServer serves [PathHello] on a host that is not a member yet, to show other hosts that it holds no cluster. Only callers
// that know one of the secrets can verify the response.
type WaitingServer struct {
	Node    string
	Plan    string // identifies the expected cluster
	Version string // of pgha
	Secrets []SharedSecret

	pin [32]byte
	srv *http.Server
}

const waitingRequestTimeout = 10 * time.Second

// Start serves on l until Close, using an ephemeral CA.
func (w *WaitingServer) Start(l net.Listener) error {
	cert, err := w.newCertificate()
	if err != nil {
		return fmt.Errorf("start the discovery server: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+PathHello, w.handleHello)
	w.srv = &http.Server{
		Handler: mux, ReadTimeout: waitingRequestTimeout, WriteTimeout: waitingRequestTimeout, MaxHeaderBytes: 16 << 10,
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError), // disconnected clients retry
	}
	w.srv.SetKeepAlivesEnabled(false)
	conf := &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}}
	go func() { _ = w.srv.Serve(tls.NewListener(l, conf)) }() // returns on Close
	return nil
}

// Close stops the server and frees the port.
func (w *WaitingServer) Close() error { return w.srv.Close() }

func (w *WaitingServer) newCertificate() (tls.Certificate, error) {
	id, err := uuid.NewRandom()
	if err != nil {
		return tls.Certificate{}, err
	}
	now := time.Now()
	ca, err := pki.NewCA(id.String(), "waiting", now)
	if err != nil {
		return tls.Certificate{}, err
	}
	w.pin, err = pki.PinOf(ca.CertPEM())
	if err != nil {
		return tls.Certificate{}, err
	}
	key, csr, err := pki.NewKeyAndCSR(w.Node)
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := ca.Sign(csr, pki.LeafSpec{Identity: pki.Identity{ClusterID: id.String(), Node: w.Node, Role: pki.RoleNode},
		CommonName: w.Node, DNSNames: []string{w.Node}}, now)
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

func (w *WaitingServer) handleHello(rw http.ResponseWriter, r *http.Request) {
	h := Hello{Node: w.Node, Version: w.Version, Waiting: true, Time: time.Now().UTC()}
	id, nonce := parseChallenge(r)
	var err error
	if i := slices.IndexFunc(w.Secrets, func(s SharedSecret) bool { return s.ID == id }); i >= 0 && len(nonce) == nonceLen {
		h.Statement, err = signStatement(w.Secrets[i].key, nonce, w.pin, Statement{Node: w.Node, Plan: w.Plan})
	}
	body, merr := json.Marshal(h)
	if err != nil || merr != nil {
		http.Error(rw, "internal error", http.StatusInternalServerError)
		return
	}
	writeJSON(rw, http.StatusOK, body)
}
