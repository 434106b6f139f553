package api

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"pgha/internal/base/reasons"
	"pgha/internal/model/cluster"
)

// The sentences in this file are those of version 0.6.0 and earlier. Do not reword them.

// received returns the error that a caller gets from a daemon that answers with serve.
func received(t *testing.T, serve func(http.ResponseWriter)) error {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { serve(w) }))
	defer server.Close()
	return Call(t.Context(), server.Client(), http.MethodGet, server.URL, nil, nil)
}

func TestErrorsOfOlderNodesGetTheirReason(t *testing.T) {
	for message, want := range map[string]reasons.Reason{
		"end the recovery: the daemon on this node is stopping":                        reasons.DaemonStopping,
		`n2 does not know the task "reboot": it may run an older pgha`:                 reasons.UnknownTask,
		`the request cannot be read: json: unknown field "dry_run"`:                    reasons.NoDryRun,
		"apt would replace files of the running primary":                               reasons.PrimaryInUse,
		"apt cannot update its lists: E: Failed to fetch (details: pgha logs on n2)":   reasons.AptListsUnavailable,
		"pgha does not run as a systemd service: update and reboot this host yourself": "",
	} {
		err := received(t, func(w http.ResponseWriter) {
			w.WriteHeader(http.StatusConflict)
			fmt.Fprintf(w, `{"code": "conflict", "message": %q}`, message)
		})
		if reasons.Of(err) != want || err.Error() != message || !errors.Is(err, cluster.ErrConflict) {
			t.Errorf("%q has the reason %q, want %q", err, reasons.Of(err), want)
		}
	}
}

func TestReasonReachesTheCallerWithAnyMessage(t *testing.T) {
	cause := reasons.PrimaryInUse.Attach(errors.New("reworded"))
	for _, sent := range []error{cause, fmt.Errorf("n2: %w", cause), cluster.Errorf(cluster.CodeConflict, "%s: %s", "n2", cause)} {
		err := received(t, func(w http.ResponseWriter) { Reply(w, nil, sent) })
		if !errors.Is(err, reasons.PrimaryInUse) || err.Error() != sent.Error() {
			t.Errorf("%q arrived as %q with the reason %q", sent, err, reasons.Of(err))
		}
	}
}

func TestInvolves(t *testing.T) {
	const shortage = "replication slots: n2 may run out of WAL and need a new copy, because it is behind by over half of the 1 GB"
	const queue = `a lock queue in database "app" has blocked clients for over a minute, 3 now; its first blocker is `
	for _, c := range []struct {
		condition       Condition
		involved, other string
	}{
		{CodeDiskLow.New("disk nearly full: /var/lib/pgha has 1 GB left of 40 GB", ""), "/var/lib/pgha", "/var/lib"},
		{CodeReplicationSlots.New(shortage+"\nslot n3 is inactive", ""), "n2", "n3"},
		{CodeLockQueue.New(queue+"session 12 (app@app, active)", ""), SessionHolder(12), SessionHolder(1)},
		{CodeLockQueue.New(queue+`prepared transaction "xy" (app@app)`, ""), PreparedHolder("xy"), PreparedHolder("x")},

		{CodeDiskLow.New("reworded /srv here", "").Involving("/srv/a,b"), "/srv/a,b", "/srv"},
		{CodeReplicationSlots.New("reworded", "").Involving("n12", "", "n3"), "n3", "n1"},
		{Conditions{CodeLockQueue.New("one", "").Involving("a"), CodeLockQueue.New("two", "").Involving("b")}.Merged()[0], "b", "c"},
	} {
		if !c.condition.Involves(c.involved) || c.condition.Involves(c.other) {
			t.Errorf("%+v must involve %q and not %q", c.condition, c.involved, c.other)
		}
	}
}

func TestHasReason(t *testing.T) {
	released := CodeReplica.New("replica: the last copy from the primary failed and is retried (attempt 1): no space", "")
	reworded := Condition{Code: CodeReplica, Message: "reworded", Reason: reasons.CopyFailed}
	other := CodeReplica.New("replica: pg_rewind failed", "")
	for c, want := range map[Condition]bool{released: true, reworded: true, other: false} {
		if c.HasReason(reasons.CopyFailed) != want {
			t.Errorf("%+v: want %t", c, want)
		}
	}
}

func TestSplitRemedy(t *testing.T) {
	const forged = "undid a change of the settings that no data node made"
	const checkWitness = "check the witness, because root there can write etcd (SECURITY.md)"
	const temporaryFiles = "temporary files were about to fill the disk (90 MB left): session 12"
	for name, c := range map[string]struct {
		event        Event
		what, remedy string
	}{
		"released crash":           {Event{Text: "PostgreSQL crashed; to do: pgha logs postgres"}, "PostgreSQL crashed", "pgha logs postgres"},
		"released full disk":       {Event{Text: temporaryFiles}, temporaryFiles, "see pgha help full-disk"},
		"released forged settings": {Event{Text: forged + ": " + checkWitness}, forged, checkWitness},
		"remedy in the text too":   {Event{Text: "a; to do: b"}.WithRemedy("c"), "a; to do: b", "c"},
		"remedy in its field only": {Event{Text: "a", Remedy: "b"}, "a", "b"},
		"as an older node sees it": {Event{Text: Event{Text: "a"}.WithRemedy("b").Text}, "a", "b"},
	} {
		if what, remedy := c.event.SplitRemedy(); what != c.what || remedy != c.remedy {
			t.Errorf("%s: got %q and %q, want %q and %q", name, what, remedy, c.what, c.remedy)
		}
	}
}

func TestFindDeniedPath(t *testing.T) {
	const released = "the user postgres is not permitted to open file '/a b/archive.info' for read: correct the owner or mode of that path"
	for want, look := range map[string]StoreLook{
		"/a b/archive.info": {Problem: released},
		"/srv":              {Problem: "reworded", DeniedPath: "/srv"},
		"":                  {Problem: "the repository is full"},
	} {
		if got := look.FindDeniedPath(); got != want {
			t.Errorf("%+v: got %q, want %q", look, got, want)
		}
	}
}
