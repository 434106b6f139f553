package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"pgha/internal/base/poll"
)

// ActorPgha is the actor of pgha's automatic actions.
const ActorPgha = "pgha"

// EventKind is the category of an event.
type EventKind string

// Kinds of events.
const (
	EventRole       EventKind = "role"       // PostgreSQL or the gate changed its role
	EventFault      EventKind = "fault"      // a fault appeared or cleared
	EventRestart    EventKind = "restart"    // the daemon, Patroni, HAProxy or PostgreSQL restarted
	EventMembership EventKind = "membership" // a node or voter was added or removed
	EventConfig     EventKind = "config"
	EventSecrets    EventKind = "secrets" // passwords and certificates
	EventOperation  EventKind = "operation"
	EventUpgrade    EventKind = "upgrade"
	EventRecovery   EventKind = "recovery"
)

// RemedyFullDisk is the remedy of the emergencies that a nearly full disk causes.
const RemedyFullDisk = "see pgha help full-disk"

// Event is an entry in the cluster's event log.
type Event struct {
	At      time.Time `json:"at"`
	Node    string    `json:"node"` // reporting node
	Kind    EventKind `json:"kind"`
	Subject string    `json:"subject,omitempty"` // affected node
	Actor   string    `json:"actor"`             // an operator, or pgha
	Text    string    `json:"text"`
	// Code is set if a condition began, changed or ended. Resolved is set if a condition or another fault ended.
	Code     Code `json:"code,omitempty"`
	Resolved bool `json:"resolved,omitempty"`
	// Emergency is set if pgha gave something up to keep the database running. Such an event is also sent as a notification.
	Emergency bool `json:"emergency,omitempty"`
	// Remedy tells the operator what to do about an emergency. See [Event.WithRemedy] and [Event.SplitRemedy].
	Remedy string `json:"remedy,omitempty"`
	// Operation and Outcome are the ID and the state of an operation that ended with no command attached, which is notified too.
	Operation string         `json:"operation,omitempty"`
	Outcome   OperationState `json:"outcome,omitempty"`
}

// Events calls onEvent for each event since the given time, oldest first. A limit of 0 means all. With follow it also streams new
// events until ctx is done or the daemon stops.
func (l *Local) Events(ctx context.Context, since time.Time, limit int, follow bool, onEvent func(Event)) error {
	path := "/v1/events?limit=" + strconv.Itoa(limit)
	if !since.IsZero() {
		path += "&since=" + since.UTC().Format(time.RFC3339Nano)
	}
	if follow {
		path += "&follow=1"
	}
	_, err := l.stream(ctx, http.MethodGet, path, nil, func(line json.RawMessage) (bool, error) {
		var e Event
		if err := json.Unmarshal(line, &e); err != nil {
			return false, fmt.Errorf("decode event: %w", err)
		}
		onEvent(e)
		return false, nil
	})
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return context.Cause(ctx)
	case ctx.Err() != nil:
		return nil // canceled by the operator
	}
	return err
}

const (
	eventsRetryInterval = time.Second
	// eventsOverlap is how far before the last event a stream resumes, because another node may store an event late.
	eventsOverlap = time.Minute
)

// FollowEvents calls show for at most limit past events since the given time, then for new events until ctx is done. Whenever the
// daemon disconnects (as during an upgrade) or does not respond, it passes the cause to onDisconnect, and reconnects unless that
// returns an error.
func FollowEvents(ctx context.Context, daemon interface {
	Events(ctx context.Context, since time.Time, limit int, follow bool, onEvent func(Event)) error
}, since time.Time, limit int, show func(Event), onDisconnect func(error) error,
) error {
	type key struct {
		at   int64
		node string
	}
	shown := map[key]bool{}
	for {
		err := daemon.Events(ctx, since, limit, true, func(e Event) {
			k := key{e.At.UnixNano(), e.Node}
			if shown[k] {
				return
			}
			at := slices.MinFunc([]time.Time{e.At, time.Now()}, time.Time.Compare) // a fast clock may have dated it
			if resumeAt := at.Add(-eventsOverlap); len(shown) == 0 {
				since, limit = at, 0 // older events were not requested
			} else if resumeAt.After(since) {
				since = resumeAt
			}
			shown[k] = true
			show(e)
		})
		if ctx.Err() != nil {
			return nil
		}
		if err := onDisconnect(err); err != nil {
			return err
		}
		maps.DeleteFunc(shown, func(k key, _ bool) bool { return k.at < since.UnixNano() })
		if !poll.Sleep(ctx, eventsRetryInterval) {
			return nil
		}
	}
}
