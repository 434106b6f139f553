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

	"pgha/internal/model/cluster"
)

const (
	requestSize     = 1 << 20  // bytes of a request that are read
	headersSize     = 16 << 10 // bytes
	idleTimeout     = time.Minute
	headerTimeout   = 5 * time.Second
	readTimeout     = 30 * time.Second
	shutdownTimeout = 2 * time.Second
)

// Serve answers on a listener until ctx ends.
func Serve(ctx context.Context, l net.Listener, h http.Handler, log *slog.Logger) error {
	srv := &http.Server{
		Handler: h, ReadHeaderTimeout: headerTimeout, ReadTimeout: readTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: headersSize,
		ErrorLog: slog.NewLogLogger(log.With("component", "api").Handler(), slog.LevelDebug),
	}
	stop := context.AfterFunc(ctx, func() {
		end, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		if srv.Shutdown(end) != nil {
			_ = srv.Close() // whoever still talks has had its time
		}
	})
	defer stop()
	if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve: %w", err)
	}
	return nil
}

// Read reads a JSON request: of the command line strictly, so that no wish is
// ignored, of a peer without that, for a newer version may have more to say.
func Read(w http.ResponseWriter, r *http.Request, v any) error {
	return read(w, r, v, r.TLS == nil)
}

// ReadStrictly is Read for what must not be done by halves, of a peer too.
func ReadStrictly(w http.ResponseWriter, r *http.Request, v any) error {
	return read(w, r, v, true)
}

func read(w http.ResponseWriter, r *http.Request, v any, strictly bool) error {
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, requestSize))
	if strictly {
		d.DisallowUnknownFields()
	}
	if err := d.Decode(v); err != nil {
		return cluster.Refusal(cluster.CodeBadRequest, "the request cannot be read: %s", err)
	}
	return nil
}

// Answers makes a handler of a function: it reads the request strictly, and replies with
// what the function gives.
func Answers[In, Out any](do func(context.Context, In) (Out, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in In
		if err := ReadStrictly(w, r, &in); err != nil {
			Reply(w, nil, err)
			return
		}
		out, err := do(r.Context(), in)
		Reply(w, out, err)
	}
}

// Reply writes v, or err in the form that [Call] understands.
func Reply(w http.ResponseWriter, v any, err error) {
	status := http.StatusOK
	if err != nil {
		var e *cluster.Error
		if !errors.As(err, &e) {
			e = &cluster.Error{Code: cluster.CodeUnavailable, Message: err.Error()}
		}
		v, status = e, e.Code.HTTPStatus()
	}
	var body bytes.Buffer
	_ = json.NewEncoder(&body).Encode(v)
	w.Header().Set("Content-Type", "application/json")
	// Who knows the length has the whole answer, even if this daemon ends at once.
	w.Header().Set("Content-Length", strconv.Itoa(body.Len()))
	w.WriteHeader(status)
	_, _ = w.Write(body.Bytes()) // the client has gone; nobody to tell
}
