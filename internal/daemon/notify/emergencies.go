package notify

import (
	"context"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/node"
)

// rewatchDelay is the pause before the event log is read, at the start and after a failure.
const rewatchDelay = 5 * time.Second

// emergency is an event that must be sent: pgha gave something up, or an operation ended with no command attached.
type emergency struct {
	api.Event
	// seen is when this node learned of it. The event's own time is from another clock.
	seen time.Time
}

func (e emergency) key() string { return fmt.Sprintf("emergency-%s-%d", e.Node, e.At.UnixNano()) }

// watchEmergencies collects the emergencies of all nodes, since the node that had one is often not the sender.
func (m *Manager) watchEmergencies(ctx context.Context) error {
	for node.WaitTick(ctx, rewatchDelay) {
		events, rev, err := m.n.Events(ctx, time.Now().Add(-day), 0)
		if err != nil {
			continue // other components report a failed etcd member
		}
		for _, e := range events {
			m.addEmergency(emergency{e, e.At})
		}
		_, _ = m.n.WatchEvents(ctx, rev, func(events []api.Event) {
			for _, e := range events {
				m.addEmergency(emergency{e, time.Now()})
			}
		})
	}
	return nil
}

func (m *Manager) addEmergency(e emergency) {
	m.mu.Lock()
	defer m.mu.Unlock()
	mustSend := e.Emergency || e.Operation != ""
	if mustSend && !slices.ContainsFunc(m.emergencies, func(known emergency) bool { return known.key() == e.key() }) {
		m.emergencies = append(m.emergencies[max(0, len(m.emergencies)-maxQueued+1):], e)
	}
}

func (m *Manager) recentEmergencies() []emergency {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.emergencies)
}

func (d *decision) addEmergencies(o observation) {
	for _, e := range o.emergencies {
		if _, known := d.sent[e.key()]; known || e.seen.Before(o.enabled) || o.status.At.Sub(e.seen).Abs() > day {
			continue
		}
		d.sent.put(e.key(), o.status.At, nil)
		m := e.message(o.status)
		m.ID = e.key()
		d.messages = append(d.messages, m)
	}
}

func (e emergency) message(s api.Status) api.Notification {
	if e.Operation != "" {
		severity := api.SeverityWarning
		if e.Outcome == api.OperationDone {
			severity = api.SeverityNote
		}
		details := fmt.Sprintf("Requested by %s. Details: pgha operation follow %s", e.Actor, e.Operation)
		return newMessage(s, kindOperation, severity, "OPERATION: "+e.Text, details, e.Text)
	}
	what, remedy := e.SplitRemedy()
	line := e.Node + ": " + what
	return newMessage(s, kindEmergency, api.SeverityWarning, "EMERGENCY: "+line, line, "To do: "+remedy)
}
