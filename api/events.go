package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"time"
)

// ActorPgha is the actor of what pgha does by itself.
const ActorPgha = "pgha"

// EventKind says what an event is about.
type EventKind string

// Kinds of events.
const (
	EventRole       EventKind = "role"       // a PostgreSQL or the gate has changed its role
	EventFault      EventKind = "fault"      // something is wrong, or right again
	EventRestart    EventKind = "restart"    // a daemon, Patroni, HAProxy or PostgreSQL has started again
	EventMembership EventKind = "membership" // nodes and voters came and went
	EventConfig     EventKind = "config"
	EventSecrets    EventKind = "secrets" // passwords and certificates
	EventOperation  EventKind = "operation"
	EventUpgrade    EventKind = "upgrade"
	EventRecovery   EventKind = "recovery"
)

// Event is something that happened to the cluster, in words.
type Event struct {
	At      time.Time `json:"at"`
	Node    string    `json:"node"` // who tells
	Kind    EventKind `json:"kind"`
	Subject string    `json:"subject,omitempty"` // the node that it is about
	Actor   string    `json:"actor"`             // an operator, or pgha
	Text    string    `json:"text"`
	// Code is set if a condition began or changed, and also Resolved if it ended.
	Code     Code `json:"code,omitempty"`
	Resolved bool `json:"resolved,omitempty"`
}

// Events hands the events since a time to each, the oldest first; with follow
// those to come too, until ctx ends or the daemon does. limit 0 means all.
func (l *Local) Events(ctx context.Context, since time.Time, limit int, follow bool, each func(Event)) error {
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
		each(e)
		return false, nil
	})
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return context.Cause(ctx)
	case ctx.Err() != nil:
		return nil // the operator has seen enough
	}
	return err
}

const (
	// eventsEvery is how often a daemon that has gone away is asked again.
	eventsEvery = time.Second
	// eventsAgain is how far before the last event it is asked for them: another node may
	// store one late.
	eventsAgain = time.Minute
)

// FollowEvents hands each event since a time to show, at most limit of the past, and those
// to come, until ctx ends. Each time when the daemon goes away, as for an upgrade, or does
// not answer, away is told why; it is asked again unless away returns an error.
func FollowEvents(ctx context.Context, daemon interface {
	Events(ctx context.Context, since time.Time, limit int, follow bool, each func(Event)) error
}, since time.Time, limit int, show func(Event), away func(error) error,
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
			if again := e.At.Add(-eventsAgain); len(shown) == 0 {
				since, limit = e.At, 0 // what is older was not asked for
			} else if again.After(since) {
				since = again
			}
			shown[k] = true
			show(e)
		})
		if ctx.Err() != nil {
			return nil
		}
		if err := away(err); err != nil {
			return err
		}
		maps.DeleteFunc(shown, func(k key, _ bool) bool { return k.at < since.UnixNano() })
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(eventsEvery):
		}
	}
}
