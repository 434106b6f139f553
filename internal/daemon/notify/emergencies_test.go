package notify

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
)

func TestEmergencyIsSentOnce(t *testing.T) {
	var m Manager
	misdated := api.Event{Node: "n2", At: tuesday.Add(-week), Emergency: true}
	m.addEmergency(emergency{misdated, tuesday})
	m.addEmergency(emergency{misdated, tuesday})
	m.addEmergency(emergency{api.Event{Node: "n1", At: tuesday}, tuesday})
	m.addEmergency(emergency{api.Event{Node: "n1", Emergency: true}, tuesday.Add(-time.Hour)}) // before the first target
	got, _ := simulate(time.Hour, func(w *world) { w.emergencies, w.clusterWork = m.recentEmergencies(), true })
	if got != "EMERGENCY@0s" {
		t.Errorf("sent %q", got)
	}
}

func TestFutureRecordsSilenceNothing(t *testing.T) {
	future := tuesday.Add(50 * week)
	disk := api.CodeDiskLow.New("", "").On("n1")
	got, _ := simulate(day, raise(disk.Code, "n1"), func(w *world) {
		w.enabled = future
		if w.sent == nil {
			w.sent = history{disk.Key(): {At: future, Open: &disk}}
		}
		w.emergencies = []emergency{{seen: tuesday}}
	})
	if got != "EMERGENCY@0s REMINDER@2m0s REMINDER@16h0m0s" {
		t.Errorf("sent %q", got)
	}
	got, _ = simulate(week, during(0, time.Second, func(w *world) { w.sent = history{keySummary: {At: future}} }))
	if got != "Weekly@144h0m0s" {
		t.Errorf("sent %q", got)
	}
}

func TestEmergencyAdvisesItsOwnRemedy(t *testing.T) {
	const forged, checkWitness = "undid a change of the settings that no data node made", "check the witness"
	for name, e := range map[string]api.Event{
		"this version":  api.Event{Node: "n1", Text: forged}.WithRemedy(checkWitness),
		"version 0.6.0": {Node: "n1", Text: forged + ": " + checkWitness},
	} {
		text := emergency{Event: e}.message(api.Status{}).Text
		if !strings.Contains(text, "To do: "+checkWitness) || strings.Contains(text, "full-disk") {
			t.Errorf("%s: the notification of forged settings says %q", name, text)
		}
	}
}
