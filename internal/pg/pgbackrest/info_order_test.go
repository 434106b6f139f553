package pgbackrest

import (
	"testing"
	"time"
)

func TestOrderSurvivesWrongDates(t *testing.T) {
	backup := func(repo int, label string, stop int64) Backup {
		return Backup{Repo: repo, Label: label, Stop: time.Unix(stop, 0)}
	}
	got := ""
	byDate := []Backup{backup(1, "x", 1), backup(2, "a", 2), backup(1, "z", 3), backup(2, "b", 4), backup(1, "y", 99)}
	for _, b := range inOrderTaken(byDate) {
		got += b.Label
	}
	if got != "xayzb" {
		t.Errorf("the order is %s", got)
	}
}
