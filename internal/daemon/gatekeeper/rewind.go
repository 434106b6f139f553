package gatekeeper

import (
	"errors"
	"net/http"

	"pgha/internal/model/cluster"
)

// serveRewindCheck tells Patroni whether it may rewind the local data: 409 is a refusal, and 503 means that it must ask again.
func (k *Keeper) serveRewindCheck(w http.ResponseWriter, r *http.Request) {
	switch err := k.host.CheckRewind(r.Context()); {
	case errors.Is(err, cluster.ErrConflict):
		http.Error(w, err.Error(), http.StatusConflict)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}
