package main

import (
	"strings"
	"testing"

	"pgha/api"
)

func TestStatusMarksDetachedCopy(t *testing.T) {
	for _, isDetached := range []bool{false, true} {
		var out strings.Builder
		printStatus(&out, api.Status{Cluster: "shop", Generation: 2, Detached: isDetached}, true)
		if strings.Contains(out.String(), "generation 2, DETACHED CLUSTER") != isDetached {
			t.Errorf("detached %v: %s", isDetached, out.String())
		}
	}
}
