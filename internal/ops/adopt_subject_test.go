package ops

import (
	"context"
	"encoding/json"
	"testing"

	"pgha/api"
)

func TestAdopterResumesCopiesToEachNode(t *testing.T) {
	newRig := adoptionRigs(t)
	for later, resumes := range map[string]bool{"pgha reinit n3": true, "pgha reinit n2": false} {
		t.Run(later, func(t *testing.T) {
			r := newRig(t)
			r.Add(Spec{Name: testKind, Unfinished: func(point json.RawMessage) *Unfinished {
				if point == nil {
					return nil
				}
				return &Unfinished{Watches: true, Run: func(context.Context, *Run) (any, error) {
					<-t.Context().Done()
					return nil, nil
				}}
			}})
			r.store("a", api.OperationInterrupted, resumable, func(rec *record) { rec.Command = "pgha reinit n2" })
			r.store("b", api.OperationDone, func(rec *record) { rec.Command = later })
			r.expectResumed("after "+later, resumes)
		})
	}
}
