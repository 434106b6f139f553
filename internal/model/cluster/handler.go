package cluster

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"

	"pgha/internal/model/pki"
)

// maxRequestBytes limits a request body. A join with five CSRs takes about 5 KiB.
const maxRequestBytes = 256 << 10

// Handler serves [PathHello], [PathJoin] and [PathRenew]. The listener must use tls.VerifyClientCertIfGiven, because joining
// nodes have no certificate yet.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+PathHello, s.handleHello)
	mux.HandleFunc("POST "+PathJoin, s.handleJoin)
	mux.HandleFunc("POST "+PathRenew, s.handleRenew)
	return mux
}

func (s *Server) handleHello(w http.ResponseWriter, r *http.Request) {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr) // an invalid address matches no member
	id, nonce := parseChallenge(r)
	hello, err := s.HelloFor(r.Context(), peer.Addr(), id, nonce)
	if err != nil {
		s.writeError(w, r, err, "")
		return
	}
	body, err := json.Marshal(hello)
	s.writeResponse(w, body, err)
}

// parseChallenge returns the shared secret ID and the nonce of a hello request.
func parseChallenge(r *http.Request) (id string, nonce []byte) {
	q := r.URL.Query()
	nonce, _ = hex.DecodeString(q.Get("nonce")) // the length is checked later
	return q.Get("id"), nonce
}

func (s *Server) handleJoin(w http.ResponseWriter, r *http.Request) {
	// Unparsable peer addresses share one rate limit.
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	var req JoinRequest
	var body []byte
	err := decodeBody(w, r, &req)
	if err == nil {
		var resp JoinResponse
		if resp, err = s.Join(r.Context(), peer.Addr().Unmap(), req); err == nil {
			body, err = resp.wireJSON()
		}
	}
	if err != nil {
		s.writeError(w, r, err, req.Name)
		return
	}
	if !req.DryRun {
		s.log().Info("admitted a node", "node", req.Name, "role", string(req.Role),
			"addr", req.Addr, "token", req.TokenID, "remote", r.RemoteAddr)
	}
	s.writeResponse(w, body, nil)
}

func (s *Server) handleRenew(w http.ResponseWriter, r *http.Request) {
	var id pki.Identity
	err := pki.ErrNoIdentity
	if r.TLS != nil {
		id, err = pki.PeerIdentity(*r.TLS)
	}
	if err != nil {
		s.writeError(w, r, newError(CodeNoMember, "a renewal needs the node's own certificate: %s", err), "")
		return
	}
	var req RenewRequest
	var body []byte
	if err = decodeBody(w, r, &req); err == nil {
		var resp RenewResponse
		if resp, err = s.Renew(r.Context(), id, req); err == nil {
			body, err = json.Marshal(resp)
		}
	}
	if err != nil {
		s.writeError(w, r, err, id.Node)
		return
	}
	s.log().Info("renewed certificates", "node", id.Node, "count", len(req.CSRs))
	s.writeResponse(w, body, nil)
}

func decodeBody(w http.ResponseWriter, r *http.Request, v any) error {
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(v); err != nil {
		// Drop the decoder's error, which may quote the body.
		return newError(CodeBadRequest, "the request is not in a JSON format that this version of pgha understands")
	}
	return nil
}

func (s *Server) writeResponse(w http.ResponseWriter, body []byte, err error) {
	if err != nil {
		s.log().Error("cannot encode a response", "error", err)
		http.Error(w, "internal error", http.StatusInternalServerError)
		return
	}
	writeJSON(w, http.StatusOK, body)
}

// writeError sends the error to the client and logs it together with its cause.
func (s *Server) writeError(w http.ResponseWriter, r *http.Request, err error, node string) {
	var e *Error
	if !errors.As(err, &e) {
		e = newError(CodeUnavailable, "%s cannot handle the request now: %s", s.Node, oneLine(err)).withCause(err)
	}
	attrs := []any{"path", r.URL.Path, "node", node, "remote", r.RemoteAddr, "code", string(e.Code), "reason", e.Message}
	if e.cause != nil {
		attrs = append(attrs, "cause", e.cause)
	}
	s.log().Warn("refused a request", attrs...)
	body, merr := json.Marshal(e)
	if merr != nil {
		s.writeResponse(w, nil, merr)
		return
	}
	writeJSON(w, e.Code.HTTPStatus(), body)
}

func writeJSON(w http.ResponseWriter, status int, body []byte) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	// Ignore write errors: a disconnected client retries.
	_, _ = w.Write(append(body, '\n'))
}
