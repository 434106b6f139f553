package programs

import (
	"testing"

	"pgha/api"
	"pgha/internal/pg/patroni"
)

func TestDecideDataDir(t *testing.T) {
	valid := patroni.DataDirInfo{State: patroni.DataDirValid}
	partial := func(operation patroni.Operation) patroni.DataDirInfo {
		return patroni.DataDirInfo{State: patroni.DataDirPartial, Unfinished: operation}
	}
	noWAL := patroni.DataDirInfo{State: patroni.DataDirValid, Lacks: patroni.PartWAL}
	noControl := patroni.DataDirInfo{State: patroni.DataDirPartial, Lacks: "global/pg_control"}
	missing, blocked := api.DataDir{State: api.DataDirMissing}, api.DataDir{State: api.DataDirMissing, Blocked: true}
	broken := api.DataDir{State: api.DataDirBroken, Lacks: "pg_wal", Blocked: true}
	unmounted := api.DataDir{State: api.DataDirUnmounted, Path: "/disk"}
	for name, c := range map[string]struct {
		o    dataDirObservation
		want api.DataDir
	}{
		"intact":                     {dataDirObservation{info: valid}, api.DataDir{State: api.DataDirPresent}},
		"empty":                      {dataDirObservation{}, missing},
		"empty, and Patroni gave up": {dataDirObservation{patroniGaveUp: true}, blocked},
		"remains":                    {dataDirObservation{info: partial("")}, blocked},
		"WAL deleted":                {dataDirObservation{info: noWAL}, broken},
		"unreadable control file":    {dataDirObservation{info: noControl, unreadable: true}, api.DataDir{}},
		"unfinished restore":         {dataDirObservation{info: partial(patroni.OperationRestore)}, missing},
		"rewinding":                  {dataDirObservation{info: partial(patroni.OperationRewind), hasPrimary: true}, api.DataDir{}},
		"rewind lost its source":     {dataDirObservation{info: partial(patroni.OperationRewind)}, missing},
		"I/O errors":                 {dataDirObservation{unreadable: true}, api.DataDir{}},
		"major upgrade":              {dataDirObservation{info: noControl, upgraded: true}, api.DataDir{}},
		"data disk unmounted":        {dataDirObservation{unmounted: "/disk"}, unmounted},
		"WAL disk unmounted":         {dataDirObservation{info: noWAL, unmounted: "/disk"}, unmounted},
	} {
		if got := decideDataDir(c.o); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
