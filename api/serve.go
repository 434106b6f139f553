package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"time"

	"pgha/internal/base/neterr"
	"pgha/internal/base/reasons"
	"pgha/internal/model/cluster"
)

const (
	maxRequestBytes = 1 << 20
	maxHeaderBytes  = 16 << 10
	idleTimeout     = time.Minute
	headerTimeout   = 5 * time.Second
	readTimeout     = 30 * time.Second
	shutdownTimeout = 2 * time.Second
)

// Serve serves HTTP on l until ctx is done.
func Serve(ctx context.Context, l net.Listener, h http.Handler, log *slog.Logger) error {
	srv := &http.Server{
		Handler: h, ReadHeaderTimeout: headerTimeout, ReadTimeout: readTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog: slog.NewLogLogger(log.With("component", "api").Handler(), slog.LevelDebug),
	}
	stop := context.AfterFunc(ctx, func() {
		shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		if srv.Shutdown(shutdownCtx) != nil {
			_ = srv.Close() // the grace period is over
		}
	})
	defer stop()
	if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}

// Read decodes a JSON request. Unknown fields are rejected from the CLI, so that no option is ignored, but accepted from peers,
// which may run a newer version. Tasks do not share this tolerance: a peer decodes their arguments strictly.
func Read(w http.ResponseWriter, r *http.Request, v any) error {
	return decodeRequest(w, r, v, r.TLS == nil)
}

// ReadStrictly is like [Read] but also rejects unknown fields from peers, for requests that must not be applied in part.
func ReadStrictly(w http.ResponseWriter, r *http.Request, v any) error {
	return decodeRequest(w, r, v, true)
}

func decodeRequest(w http.ResponseWriter, r *http.Request, v any, strict bool) error {
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes))
	if strict {
		d.DisallowUnknownFields()
	}
	if err := d.Decode(v); err != nil {
		return cluster.Errorf(cluster.CodeBadRequest, "the request cannot be read: %s", err)
	}
	return nil
}

// Answers returns a handler that decodes the request strictly and replies with the result of handle.
func Answers[In, Out any](handle func(context.Context, In) (Out, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in In
		if err := ReadStrictly(w, r, &in); err != nil {
			Reply(w, nil, err)
			return
		}
		out, err := handle(r.Context(), in)
		Reply(w, out, err)
	}
}

// Reply writes v, or err in the form that [Call] understands.
func Reply(w http.ResponseWriter, v any, err error) {
	status := http.StatusOK
	if err != nil {
		var e *cluster.Error
		if !errors.As(err, &e) {
			e = &cluster.Error{Code: cluster.CodeUnavailable, Message: neterr.Advise(err), Reason: reasons.Of(err)}
		}
		v, status = e, e.Code.HTTPStatus()
	}
	var body bytes.Buffer
	_ = json.NewEncoder(&body).Encode(v)
	w.Header().Set("Content-Type", "application/json")
	// With Content-Length the client knows that the response is complete, even if this daemon exits right away.
	w.Header().Set("Content-Length", strconv.Itoa(body.Len()))
	w.WriteHeader(status)
	_, _ = w.Write(body.Bytes()) // the client has disconnected
}
