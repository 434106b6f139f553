package pgbackrest

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
)

func TestEvidenceMarksBackups(t *testing.T) {
	var backups []Backup
	for i, source := range []string{"n2", "n2", "n1", "n1", "", "n2"} { // a runs from 10 to 15, b from 20 to 25, and so on
		file := wal.Segment{Timeline: 1, File: uint32(2 * i)}
		backups = append(backups, Backup{Label: string(rune('a' + i)), Repo: 1, Source: source, Primary: source, From: file, To: file,
			Start: time.Unix(int64(10*i+10), 0), Stop: time.Unix(int64(10*i+15), 0)})
	}
	backups[0].Primary = "n3"
	backups[2].DependsOn = []string{"b"}
	for name, tc := range map[string]struct {
		Suspicion
		want string
	}{
		"a damaged node":               {Suspicion{Cause: DamagedSource, Source: "n2", Since: 15}, "bcef"},
		"the primary of a replica":     {Suspicion{Cause: DamagedSource, Source: "n3"}, "ae"},
		"a repaired node":              {Suspicion{Cause: DamagedSource, Source: "n2", Since: 15, At: 45}, "bc"},
		"a repair during a backup":     {Suspicion{Cause: DamagedSource, Source: "n2", Since: 61, At: 62}, "f"},
		"a failed check":               {Suspicion{Cause: FailedCheck, Source: "n1", At: 50}, "cd"},
		"damaged files":                {SuspectFiles(backups[1]), "bc"},
		"another backup of that label": {Suspicion{Cause: DamagedBackup, Label: "b", StopLSN: 1}, ""},
		"a backup's own WAL":           {Suspicion{Cause: DamagedWAL, Repo: 1, WAL: backups[3].To.String()}, "d"},
		"another repository's WAL":     {Suspicion{Cause: DamagedWAL, Repo: 2, WAL: backups[3].To.String()}, ""},
	} {
		var got string
		for _, b := range (Evidence{tc.Suspicion}).Mark(backups) {
			if b.IsSuspect() {
				got += b.Label
			}
		}
		if got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}

func TestCopiesOfEvidenceConverge(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	generate := func() (e Evidence) {
		for range random.IntN(maxSuspicions) {
			e = append(e, Suspicion{Cause: DamagedSource, Source: "n1", Since: random.Int64N(300), At: 1 + random.Int64N(9)})
		}
		return e
	}
	for range 20 {
		a, b := generate(), generate()
		both := a.Merge(b)
		data, err := json.Marshal(both)
		must.Succeed(t, err)
		if !slices.Equal(both, b.Merge(a)) || !slices.Equal(both, both.Merge(a)) || !slices.Equal(both, parseEvidence(data)) {
			t.Fatalf("%v and %v merge to %v", a, b, both)
		}
		if got := parseEvidence(data[:random.IntN(len(data))]); got != nil {
			t.Fatalf("a truncated file says %v", got)
		}
	}
	const invalid = `[{"cause":"failed_check"}, {"cause":"x","at":1}, {"cause":"damaged_source","at":1,"source":"\u001b"}]`
	if got := parseEvidence([]byte(invalid)); len(got) > 0 {
		t.Errorf("accepted %v", got)
	}
}

func TestFailedReadIsNoEvidence(t *testing.T) {
	const file = "15-1/0000000100000000/000000010000000000000009-83f6.zst"
	for reason, want := range map[string]int{
		"[FormatError] unexpected eof in compressed data":                 1,
		"[FormatError] zst error: [-20] Data corruption detected":         1,
		"[CryptoError] unable to flush":                                   1,
		"[FormatError] zst error: [-64] Allocation error":                 0,
		"[CryptoError] unable to verify certificate presented by 'store'": 0,
		"[FileReadError] timeout after 5000ms waiting for read":           0,
		"[FileOpenError] [13] Permission denied":                          0,
	} {
		fetched := DamagedWALIn("repo3: " + file + " " + reason)
		verified := parseVerifyLog("INFO: invalid result "+file+": "+reason, 3, nil)
		if len(fetched) != want || !slices.Equal(fetched, verified) || unrestoredRE.MatchString(reason) != (want > 0) {
			t.Errorf("%s: %v and %v", reason, fetched, verified)
		}
	}
}

func TestCopiedDatabaseStaysSuspectInTheRepository(t *testing.T) {
	backups := []Backup{{Label: "20270101-000000F", StopLSN: 5}, {Label: "20270102-000000F", StopLSN: 9}}
	for _, cause := range []Cause{CopiedDatabase, UncheckedCopy} {
		stored, err := json.Marshal(Evidence{SuspectBackup(cause, backups[1])}.Dated(time.Now()))
		if err != nil {
			t.Fatal(err)
		}
		if got := parseEvidence(stored).Mark(backups); got[0].IsSuspect() || !got[1].IsSuspect() || got[1].Unrestorable {
			t.Errorf("%s: got %+v", cause, got)
		}
	}
}
