package main

import (
	"testing"

	"pgha/internal/model/cluster"
)

func TestUpExitStatus(t *testing.T) {
	for code, want := range map[cluster.Code]int{
		cluster.CodeBadRequest: 2, cluster.CodeTokenMalformed: 2, cluster.CodeOtherCluster: 3, cluster.CodeUnreachable: 4,
		cluster.CodeNameTaken: 1,
	} {
		if got := upExitStatus(cluster.Errorf(code, "refused")); got != want {
			t.Errorf("%s: exit status %d, want %d", code, got, want)
		}
	}
}
