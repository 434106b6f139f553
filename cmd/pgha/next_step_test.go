package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestRefusalEndsWithNextStep(t *testing.T) {
	status := func(context.Context) (api.Status, error) {
		return api.Status{Next: api.NextSteps{{Action: api.StepRun, Text: "pgha restore --to latest"}}}, nil
	}
	for _, c := range []struct {
		err       error
		code      cluster.Code
		isAdvised bool
	}{
		{cluster.Errorf(cluster.CodeConflict, "no node can be promoted"), cluster.CodeConflict, true},
		{refusal("the cluster has quorum"), "failed", true},
		{errors.New("unknown flag"), "failed", false},
	} {
		got := newJSONError(addNextStep(t.Context(), c.err, status))
		hasText := strings.HasSuffix(got.Error.Message, "-> pgha restore --to latest")
		if got.Error.Code != c.code || hasText != c.isAdvised || (len(got.Next) > 0) != c.isAdvised {
			t.Errorf("%v: %+v", c.err, got)
		}
	}
}
