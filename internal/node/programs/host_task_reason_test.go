package programs

import (
	"errors"
	"testing"

	"pgha/internal/base/apt"
	"pgha/internal/base/reasons"
	"pgha/internal/model/config"
)

func TestHostTaskReasonReachesTheDaemon(t *testing.T) {
	p := config.Paths{Run: t.TempDir()} // shared by the cases, so that each finds the file of the one before
	for _, c := range []struct {
		name    string
		failure error
		want    reasons.Reason
	}{
		{"any wording", reasons.PrimaryInUse.Attach(errors.New("reworded")), reasons.PrimaryInUse},
		{"no reason", errors.New("dpkg: error"), ""},
		{"binary of 0.6.0", errors.New("apt cannot update its lists: E: Failed to fetch"), reasons.AptListsUnavailable},
		// An older daemon or node reads only the text, so these two messages must keep their released phrases.
		{"text of ErrPrimaryInUse", errors.New(apt.ErrPrimaryInUse.Error()), reasons.PrimaryInUse},
		{"text of ErrListsUnavailable", errors.New(apt.ErrListsUnavailable.Error()), reasons.AptListsUnavailable},
	} {
		err := withHostTaskReason(p, hostUpgrade, func() error {
			printed := SaveHostTaskReason(p, hostUpgrade, c.failure).Error()
			return errors.New(printed)
		})
		if reasons.Of(err) != c.want || err.Error() != c.failure.Error() {
			t.Errorf("%s: got %q with the reason %q, want %q", c.name, err, reasons.Of(err), c.want)
		}
	}
	if err := withHostTaskReason(p, hostUpgrade, func() error { return SaveHostTaskReason(p, hostUpgrade, nil) }); err != nil {
		t.Errorf("a success became %v", err)
	}
}
