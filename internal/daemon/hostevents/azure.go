package hostevents

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"pgha/api"
	"pgha/internal/base/azure"
)

const (
	eventsPath = "/metadata/scheduledevents?api-version=2020-07-01"
	namePath   = "/metadata/instance/compute/name?api-version=2021-02-01&format=text"
	maxEvents  = 1000
)

// A counted repetition of these Unicode classes would cost 5 MB in every pgha process.
var identifier = regexp.MustCompile(`^[\pL\pN_.-]+$`)

func isIdentifier(s string) bool {
	return utf8.RuneCountInString(s) <= 128 && identifier.MatchString(s)
}

// azureSource reads and approves Azure's Scheduled Events.
type azureSource struct {
	azure.Metadata
	vm string // Azure's name for this VM, which may differ from the host name
}

func (s *azureSource) fetch(ctx context.Context) ([]api.HostEvent, error) {
	if s.vm == "" {
		data, err := s.Do(ctx, http.MethodGet, namePath, nil)
		if err != nil {
			return nil, err
		}
		name := strings.TrimSpace(string(data))
		if !isIdentifier(name) {
			return nil, errors.New("the metadata service returned no valid VM name")
		}
		s.vm = name
	}
	data, err := s.Do(ctx, http.MethodGet, eventsPath, nil)
	if err != nil {
		return nil, err
	}
	return parseEvents(data, s.vm, time.Now())
}

func (s *azureSource) approve(ctx context.Context, id string) error {
	body, err := json.Marshal(map[string][]map[string]string{"StartRequests": {{"EventId": id}}})
	if err == nil {
		_, err = s.Do(ctx, http.MethodPost, eventsPath, body)
	}
	return err
}

// parseEvents rejects the whole document if an event is unreadable, because a missing event would count as finished.
func parseEvents(data []byte, vm string, now time.Time) (events []api.HostEvent, err error) {
	var doc struct {
		Events []struct {
			EventID, EventType, EventStatus, EventSource, NotBefore string
			Resources                                               []string
			DurationInSeconds                                       *int
		}
	}
	if json.Unmarshal(data, &doc) != nil || doc.Events == nil || len(doc.Events) > maxEvents {
		return nil, fmt.Errorf("the response is not a JSON list of at most %d events", maxEvents)
	}
	for _, raw := range doc.Events {
		if !isIdentifier(raw.EventID) || !isIdentifier(raw.EventType) || len(raw.Resources) == 0 {
			return nil, errors.New("an event has no valid EventId, EventType or Resources")
		}
		e := api.HostEvent{
			ID: raw.EventID, Type: raw.EventType, NotBefore: now.Round(0), Seconds: -1, Started: raw.EventStatus == "Started",
			ByUser: raw.EventSource == "User", Shared: len(raw.Resources) > 1,
			OtherVM: !slices.ContainsFunc(raw.Resources, func(name string) bool { return strings.EqualFold(name, vm) }),
		}
		if raw.DurationInSeconds != nil {
			e.Seconds = *raw.DurationInSeconds
		}
		if !e.Started { // Azure's documentation shows both formats
			e.NotBefore, err = time.Parse("Mon, 2 Jan 2006 15:04:05 GMT", raw.NotBefore)
			if err != nil {
				e.NotBefore, err = time.Parse(time.RFC3339, raw.NotBefore)
			}
			if err != nil {
				return nil, fmt.Errorf("event %s has no valid time in NotBefore", e.ID)
			}
		}
		events = append(events, e)
	}
	return events, nil
}
