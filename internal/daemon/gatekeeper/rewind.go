package gatekeeper

import (
	"fmt"
	"net/http"

	"pgha/internal/node"
	"pgha/internal/node/keep"
)

// serveRewindCheck tells Patroni what to do with the local data. With 409 the data stays, and 503 means that it must ask again.
func (k *Keeper) serveRewindCheck(w http.ResponseWriter, r *http.Request) {
	verdict, err := k.host.CheckRewind(r.Context(), r.URL.Query())
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	if r.URL.RawQuery == "" && verdict.Action == keep.MoveAside { // the launcher of pgha 0.5.0 takes every 200 for a rewind
		verdict = keep.Verdict{Action: keep.Stay, Reason: verdict.Reason + "; to move it aside: pgha reinit " + k.n.Config.Name}
	}
	if verdict.Action != keep.Stay {
		fmt.Fprintln(w, verdict.Action, verdict.Reason)
		return
	}
	text := "PostgreSQL stays stopped and its data is kept, because " + verdict.Reason
	if k.n.World().WritesWait() {
		text += "; writes wait until then, also those of a repair; " + node.DisableStrictHint
	}
	http.Error(w, text, http.StatusConflict)
}
