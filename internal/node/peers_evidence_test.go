package node

import (
	"testing"

	"pgha/api"
)

func TestLastEvidenceOutlastsReboot(t *testing.T) {
	var p Peers
	inspected := &api.Evidence{Looked: true}
	p.recordEvidence("n1", api.PostgresReport{Role: api.Primary, Evidence: inspected})
	p.recordEvidence("n1", api.PostgresReport{Evidence: &api.Evidence{}})
	if got := p.LastEvidence("n1"); got != inspected {
		t.Errorf("after a reboot: got %+v, want the primary's settings", got)
	}
	p.recordEvidence("n1", api.PostgresReport{Role: api.Primary, Evidence: &api.Evidence{}})
	if p.LastEvidence("n1").Looked {
		t.Error("a primary that was not inspected keeps its earlier settings")
	}
}
