package rolling

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/patroni"
)

func december(day int) time.Time { return time.Date(2026, 12, day, 0, 0, 0, 0, time.UTC) }

func TestDecideEarlierTarget(t *testing.T) {
	for name, c := range map[string]struct {
		nodes            string
		promoted         []string // on the 10th and the 20th
		intact, backedUp int
		want             string
	}{
		"always the primary":       {"lost ok", nil, 5, 1, "2026-12-05T00:00:00Z"},
		"promoted since":           {"lost ok", []string{"n1"}, 5, 1, "lsn:1/A0@2"},
		"promoted twice since":     {"lost ok", []string{"n1", "n1"}, 5, 1, "lsn:1/A0@2"},
		"a replica when verified":  {"lost table", []string{"n2", "n1"}, 15, 1, "lsn:2/A0@3"},
		"verified as the primary":  {"lost ok", []string{"n1"}, 15, 1, "2026-12-15T00:00:00Z"},
		"promoted after its crash": {"lost ok", []string{"n1", "n1"}, 15, 1, "2026-12-15T00:00:00Z"},
		"the primary before, too":  {"lost ok", []string{"n2", "n1"}, 5, 1, "2026-12-05T00:00:00Z"},
		"an unknown predecessor":   {"lost ok", []string{"", "n1"}, 15, 1, "2026-12-15T00:00:00Z"},
		"inherited damage":         {"lost lost", []string{"n1"}, 5, 1, "2026-12-05T00:00:00Z"},
		"no backup from before":    {"lost ok", []string{"n1"}, 5, 12, "2026-12-12T00:00:00Z"},
	} {
		o, _ := damagedCluster(c.nodes)
		o.Members[0].Data.Intact = december(c.intact)
		var history []patroni.HistoryEntry
		for i, leader := range c.promoted {
			at := fmt.Sprintf("2026-12-%d0T01:00:00.123456+01:00", i+1)
			history = append(history, patroni.HistoryEntry{Timeline: i + 1, LSN: uint64(i+1)<<32 + 0xA0, Timestamp: at, NewLeader: leader})
		}
		if got := decideEarlierTarget(o, history, december(c.backedUp)); got.to != c.want {
			t.Errorf("%s: got %+v, want %s", name, got, c.want)
		}
	}
}

func TestRestoreAdvice(t *testing.T) {
	backups := []api.Backup{
		{Label: "old", Ended: december(1)}, {Label: "good", Ended: december(2)},
		{Ended: december(4), Suspect: "n1 was damaged"}, {Ended: december(6), Damaged: true},
	}
	for _, c := range []struct {
		nodes   string
		expired int
		want    string
	}{
		{"table table", 0, "discards no write:\n  pgha restore --to latest --database 'it'\\''s' --table public.x\nThe next"},
		{"catalog table", 0, "\n  pgha restore --to latest\nThe next"},
		{"filenodes", 0, "\n  pgha restore --to latest\nThe next"},
		{"xact", 0, "ALL later writes in all databases:\n  pgha restore --to 2026-12-03T00:00:00Z --beside"},
		{"lost table", 0, "do not replace a table with it:\n  pgha restore --to 2026-12-03T00:00:00Z --database"},
		{"lost table", 0, "The last good backup is good."},
		{"lost lost", 2, "No backup is known to be from before the damage"},
		{"table", 3, "There is no backup without damaged pages"},
		{"table ok,stopped", 0, "n2 has no known damage"},
	} {
		o, _ := damagedCluster(c.nodes)
		o.Members[0].Data.Intact = december(3)
		if got := restoreAdvice(restoreFacts{Observation: o, backups: backups[c.expired:]}); !strings.Contains(got, c.want) {
			t.Errorf("%s: got\n%s\nwant\n%s", c.nodes, got, c.want)
		}
	}
}
