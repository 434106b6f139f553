package gatekeeper

import (
	"errors"
	"fmt"
	"net/http"

	"pgha/internal/node"
	"pgha/internal/node/datasafety"
)

// serveRewindCheck tells Patroni what to do with the local data. With 409 the data stays, and 503 means that it must ask again.
func (k *Keeper) serveRewindCheck(w http.ResponseWriter, r *http.Request) {
	verdict, err := k.deps.CheckRewind(r.Context(), r.URL.Query())
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	needsCopy := verdict.Action != datasafety.Rewind && verdict.Action != datasafety.Stay
	if r.URL.RawQuery == "" && needsCopy { // the launcher of pgha 0.5.0 takes every 200 for a rewind
		verdict = datasafety.Verdict{Action: datasafety.Stay, Reason: verdict.Reason + "; to move it aside: pgha reinit " + k.n.Config.Name}
	}
	if verdict.Action != datasafety.Stay {
		fmt.Fprintln(w, verdict.Action, verdict.Reason)
		return
	}
	text := "PostgreSQL stays stopped and its data is kept, because " + verdict.Reason
	if k.n.World().WritesWait() {
		text += "; writes wait until then, also those of a repair; " + node.DisableStrictHint
	}
	http.Error(w, text, http.StatusConflict)
}

// serveReplayCheck tells Patroni whether PostgreSQL may start as a standby. With 409 its replay would be wrong, with 202 the check
// continues, and 503 means that it is not possible now.
func (k *Keeper) serveReplayCheck(w http.ResponseWriter, r *http.Request) {
	obstacle, err := k.deps.CheckReplay(r.Context())
	switch {
	case errors.Is(err, datasafety.ErrChecking):
		w.WriteHeader(http.StatusAccepted)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	case obstacle != "":
		http.Error(w, obstacle, http.StatusConflict)
	}
}
