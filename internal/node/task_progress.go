package node

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync/atomic"

	"pgha/internal/base/stall"
)

// A task's progress reaches its caller as interim responses "102 Processing". The caller asks for them with progressHeader, because
// version 0.5.0 accepts only a limited number.
const progressHeader = "Pgha-Progress"

// receiveProgress returns a context whose requests report the peer's progress to ctx.
func receiveProgress(ctx context.Context) context.Context {
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: func(int, textproto.MIMEHeader) error {
		stall.Advance(ctx)
		return nil
	}})
}

// addProgressHeader marks a request whose context comes from receiveProgress.
func addProgressHeader(r *http.Request) {
	if trace := httptrace.ContextClientTrace(r.Context()); trace != nil && trace.Got1xxResponse != nil {
		r.Header.Set(progressHeader, "1")
	}
}

// sendProgress returns a context whose progress reaches the sender of r. Do not use w before stop has returned.
func sendProgress(w http.ResponseWriter, r *http.Request) (_ context.Context, stop func()) {
	if r.Header.Get(progressHeader) == "" {
		return r.Context(), func() {}
	}
	var advanced atomic.Bool
	stop = stall.Watch(r.Context(), func(context.Context) bool {
		if advanced.Swap(false) {
			w.WriteHeader(http.StatusProcessing)
		}
		return false
	})
	return stall.OnProgress(r.Context(), func() { advanced.Store(true) }), stop
}
