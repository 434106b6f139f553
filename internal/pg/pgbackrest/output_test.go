package pgbackrest

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/base/run"
	"pgha/internal/base/wal"
)

// The samples are output of pgBackRest 2.45.
func TestErrorMessages(t *testing.T) {
	const noArchive = `unable to load info file '/s/archive/main/archive.info' or '/s/archive/main/archive.info.copy':
       FileMissingError: unable to open missing file '/s/archive/main/archive.info' for read
       HINT: archive.info cannot be opened but is required to push/get WAL segments.`
	const garbage = "unable to load info file '/s/archive/main/archive.info' or '/s/archive/main/archive.info.copy':\n       FormatError: key/value found outside of section at line 1: \x02b\x06SECRET\xb3\xff\n\x1a\n       FormatError: key/value found outside of section at line 1: SECRET\n       HINT: is archive_command configured correctly in postgresql.conf?"
	for _, tc := range []struct {
		code   int
		output string
		want   string
	}{
		{103, "ERROR: [103]: unable to find a valid repository:\n       repo1: [FileMissingError] " + noArchive, "the repository is empty"},
		{55, "ERROR: [055]: " + noArchive, "the repository is empty"},
		{29, "ERROR: [029]: " + garbage, "passphrase"},
		{103, "ERROR: [103]: unable to find a valid repository:\n       repo1: [FormatError] " + garbage, "passphrase"},
		{99, "[FormatError] " + garbage, "passphrase"},
		{95, "ERROR: [095]: unable to load info file '/s/archive/main/archive.info' or '/s/archive/main/archive.info.copy':\n       CryptoError: unable to flush\n       HINT: is or was the repo encrypted?", "passphrase"},
		{103, "ERROR: [103]: unable to find a valid repository:\n       repo1: [CryptoError] unable to verify certificate presented by 'localhost:10000': [20] unable to get local issuer certificate", "unknown CA"},
		{28, "ERROR: [028]: backup and archive info files exist but do not match the database\n       HINT: is this the correct stanza?", "another database"},
		{51, "ERROR: [051]: PostgreSQL version 15, system-id 7721756205037192416 do not match stanza version 15, system-id 7721755945215563672", "another database"},
		{45, "ERROR: [045]: WAL file '000000010000000000000001' already exists in the repo1 archive with a different checksum", "conflicting WAL"},
		{39, "ERROR: [039]: expected value '2.45' for greeting key 'version' but got '2.55.1'", "different versions of pgBackRest"},
		{50, "ERROR: [050]: unable to acquire lock on file '/s/lock/main-backup.lock': Resource temporarily unavailable", "a backup is already running"},
		{75, "ERROR: [075]: backup set 20201221-135658F is not valid", "no such backup"},
		{104, "P00  ERROR: [075]: repo1: full backup 20261221-135734F cannot be expired until another full backup has been created on this repo\nP00  ERROR: [104]: expire command encountered 1 error(s)", "the only full backup"},
		{38, "ERROR: [038]: unable to restore while PostgreSQL is running", "PostgreSQL is running"},
		{40, "ERROR: [040]: unable to restore to path '/s/full' because it contains files", "not empty"},
		{56, "ERROR: [056]: unable to find primary cluster - cannot proceed", "not a primary"},
		{27, "ERROR: [027]: no database found", "does not answer"},
		{68, "ERROR: [068]: archive_command 'false' must contain pgbackrest", "archive_command"},
		{53, "ERROR: [053]: unable to list file info for path '/srv/store/id': [13] Permission denied", "the same UID"},
		{47, "ERROR: [047]: unable to create path '/usr/nope': [13] Permission denied", "not permitted to create path '/usr/nope'"},
		{41, "ERROR: [041]: raised from local-1 protocol: unable to open file '/data/a' for read: [13] Permission denied", "'/data/a' for read"},
		{41, "ERROR: [041]: unable to create symlink '/s/latest' to '1F': [95] Operation not supported", "mfsymlinks"},
		{95, "ERROR: [095]: unable to verify certificate presented by 'localhost:443': [10] certificate has expired", "clock"},
		{103, "repo1: [CryptoError] unable to verify certificate presented by 'localhost:443': [23] certificate revoked", "certificate revoked"},
		{39, "ERROR: [039]: HTTP request failed with 403:\n<Code>AuthorizationFailure</Code>", "firewall"},
		{39, "ERROR: [039]: HTTP request failed with 403:\n<Code>AuthorizationPermissionMismatch</Code>", "refuses the key"},
		{39, "ERROR: [039]: HTTP request failed with 409:\n<Code>DirectoryIsNotEmpty</Code>", "hierarchical namespace"},
		{32, "ERROR: [032]: 'a.b' is not valid for option 'repo3-s3-bucket'\nHINT: RFC-2818 forbids dots in wildcard matches.", "without dots"},
		{29, "ERROR: [029]: base64 size 87 is not evenly divisible by 4", "key is incomplete"},
		{32, "2026-12-21 13:57:35.083 P00  ERROR: [032]: 'nfs' is not allowed for 'repo1-type' option\nx",
			"(error 32): 'nfs' is not allowed for 'repo1-type' option"},
		{56, "WARN: unable to check pg1: [DbConnectError] unable to connect to 'dbname='postgres' port=5442'",
			"PostgreSQL does not answer"},
		{57, "ERROR: [057]: unable to execute query 'select 1': server closed the connection unexpectedly", "PostgreSQL ended the session"},
		{101, "ERROR: [101]: NULL result required to complete request", "PostgreSQL ended the session, as it does in a switchover"},
		{125, "ERROR: [125]: remote-0 process on 'n2' terminated unexpectedly [0]", "lost its connection to n2: see"},
		{1, "", "(error 1)"},
	} {
		e := newError("check", tc.code, tc.output)
		if !strings.Contains(e.Error(), tc.want) || e.Code != tc.code || strings.Contains(e.Error(), "\n") {
			t.Errorf("%q is told as %q, want %q", tc.output, e, tc.want)
		}
		if strings.Contains(e.Output, "SECRET") || strings.ContainsAny(e.Output, "\x02\x1a") || !utf8.ValidString(e.Output) {
			t.Errorf("%q is repeated as %q", tc.output, e.Output)
		}
	}
}

const twoBackups = `[{"archive":[{"database":{"id":1,"repo-key":1},"id":"15-1","max":"000000010000000000000005","min":"000000010000000000000001"}],"backup":[{"archive":{"start":"000000010000000000000002","stop":"000000010000000000000003"},"backrest":{"format":5,"version":"2.45"},"database":{"id":1,"repo-key":1},"error":false,"info":{"delta":22992591,"repository":{"delta":2833744,"size":2833744},"size":22992591},"label":"20261221-135658F","lsn":{"start":"0/2000028","stop":"0/3000050"},"prior":null,"reference":null,"timestamp":{"start":1797861418,"stop":1797861426},"type":"full"},{"archive":{"start":"000000010000000000000005","stop":"000000010000000000000005"},"backrest":{"format":5,"version":"2.45"},"database":{"id":1,"repo-key":1},"error":true,"info":{"delta":8458,"repository":{"delta":464,"size":2833744},"size":22992591},"label":"20261221-135658F_20261221-135707I","lsn":{"start":"0/5000028","stop":"0/5000100"},"prior":"20261221-135658F","reference":["20261221-135658F"],"timestamp":{"start":1797861427,"stop":1797861429},"type":"incr"}],"cipher":"aes-256-cbc","db":[{"id":1,"repo-key":1,"system-id":7721755945215563672,"version":"15"}],"name":"main","repo":[{"cipher":"aes-256-cbc","key":1,"status":{"code":0,"message":"ok"}}],"status":{"code":0,"lock":{"backup":{"held":true}},"message":"ok"}}]`

func TestParseInfo(t *testing.T) {
	full := Backup{
		Label: "20261221-135658F", Repo: 1, Full: true, Start: time.Unix(1797861418, 0).UTC(), Stop: time.Unix(1797861426, 0).UTC(),
		Archive: "15-1", From: wal.Segment{Timeline: 1, File: 2}, To: wal.Segment{Timeline: 1, File: 3},
		StopLSN: 0x3000050, Size: 22992591, StoredSize: 2833744,
	}
	incremental := Backup{
		Label: "20261221-135658F_20261221-135707I", Repo: 1, DependsOn: []string{"20261221-135658F"},
		Start: time.Unix(1797861427, 0).UTC(), Stop: time.Unix(1797861429, 0).UTC(),
		Archive: "15-1", From: wal.Segment{Timeline: 1, File: 5}, To: wal.Segment{Timeline: 1, File: 5},
		StopLSN: 0x5000100, Size: 22992591, StoredSize: 464, Damaged: true,
	}
	got, err := ParseInfo([]byte(twoBackups))
	want := Info{Repos: []RepoInfo{{Number: 1, Archives: []string{"15-1"}}}, Backups: []Backup{full, incremental}, Running: true}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v (-want +got):\n%s", err, diff)
	}

	// One repository has no stanza, the other a different passphrase. pgBackRest prints the raw bytes and exits successfully.
	got, err = ParseInfo([]byte(`[{"archive":[],"backup":[],"name":"main","repo":[{"key":1,"status":{"code":1,"message":"missing stanza path"}},` +
		`{"key":2,"status":{"code":99,"message":"[FormatError] unable:\nFormatError: key/value found outside of section at line 1: ` +
		"\xb7\xf2\x18\x02\x1e" + `\"\\"}}],"status":{"code":4}}]`))
	if err != nil || len(got.Repos) != 2 || got.Repos[0].Problem != nil || got.Repos[1].Problem == nil ||
		!strings.Contains(got.Repos[1].Problem.Error(), "passphrase") {
		t.Errorf("got %+v, %v", got, err)
	}

	for text, fails := range map[string]bool{"[]": false, `[{"name":"other"}]`: false, "": true,
		"{}": true, `[{"name":"main","backup":[{"label":"x"}]}]`: true,
		`[{"name":"main","backup":[{"archive":{"start":"5","stop":"6"}}]}]`: true} {
		if _, err := ParseInfo([]byte(text)); (err != nil) != fails {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestParseVerify(t *testing.T) {
	for text, want := range map[string]string{
		"stanza: main\nstatus: ok\n  archiveId: 15-1, total WAL checked: 6, total valid WAL: 6\n": "",
		"stanza: main\nstatus: error\n  archiveId: 15-1, total WAL checked: 6, total valid WAL: 5\n    missing: 0, checksum invalid: 0, size invalid: 0, other: 1\n" +
			"  backup: 20261221-135658F, status: valid, total files checked: 964, total valid files: 964\n  backup: 20261221-135734F, status: invalid, total files checked: 964, total valid files: 2\n": "(1 of 6 WAL files, the backup 20261221-135734F)",
		"": "(error 0)",
	} {
		if err := parseVerify(text); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// The result must not depend on how the output is split into writes.
func TestProgressWriter(t *testing.T) {
	const output = "2026-12-21 13:59:27.501 P00   INFO: check archive for prior segment 000000010000000000000008\n" +
		"2026-12-21 13:59:28.977 P01 DETAIL: backup file /data/base/4/2659 (88KB, 48.38%) checksum bc89\n" +
		"2026-12-21 13:59:29.929 P00 DETAIL: check '/data' exists\n" +
		"2026-12-21 13:59:29.977 P01 DETAIL: restore file /data/a (50.00%) b (bundle 1/20, 1GB, 100.00%) checksum bc89\n" +
		"2026-12-21 13:59:29.929 P00  ERROR: [040]: not\n    HINT: this"
	want := output[:strings.Index(output, "2026-12-21 13:59:28")] + output[strings.LastIndex(output, "2026"):]
	for size := 1; size < len(output); size += 7 {
		var progress []float64
		l := &progressWriter{progress: func(done float64) { progress = append(progress, done) }, log: run.Buffer{Max: maxLogBytes}}
		for i := 0; i < len(output); i += size {
			if _, err := fmt.Fprint(l, output[i:min(i+size, len(output))]); err != nil {
				t.Fatal(err)
			}
		}
		if diff := cmp.Diff([]float64{0.4838, 1}, progress); diff != "" {
			t.Errorf("progress (-want +got):\n%s", diff)
		}
		if diff := cmp.Diff(want, l.WithEnd()); diff != "" {
			t.Errorf("words (-want +got):\n%s", diff)
		}
	}
}

// FuzzAnswers parses output that an attacker with write access to the repository could cause.
func FuzzAnswers(f *testing.F) {
	// Seeds are short, because the fuzzer spends a minute minimizing each long input.
	for _, text := range []string{
		`[{"name":"main","backup":[{"archive":{"start":"000000010000000000000002","stop":"000000010000000000000003"}}]}]`,
		`{"000000010000000000000001-83f633f2b0d9a575b50ece4b45ca3e4a40bcbd2e.zst":{"time":1797},"00000002.history":{}}`,
		"1\t0/3000050\tno recovery target specified\n", "null", "[null]", "", "2 FFFFFFFF/FFFFFFFF",
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		info, _ := ParseInfo(append([]byte(nil), data...))
		a, _ := ParseArchive(bytes.NewReader(data))
		fork, err := wal.ParseFork(data)
		if err == nil && a.Forks != nil {
			a.Forks[2] = fork
		}
		for _, g := range FindGaps(a, info.Backups, wal.DefaultSegmentSize) {
			if g.Last.Number(wal.DefaultSegmentSize) < g.First.Number(wal.DefaultSegmentSize) {
				t.Errorf("a gap from %s to %s", g.First, g.Last)
			}
		}
		_ = newError("info", 1, string(data))
	})
}

func TestDamagedFileIsNoWrongPassphrase(t *testing.T) {
	for output, want := range map[string]string{
		"ERROR: [042]: unable to get 000000010000000000000009:\n repo1: [CryptoError] unable to flush": "is damaged",
		"ERROR: [103]: unable to load info file 'archive.info':\n CryptoError: unable to flush":        "passphrase",
	} {
		if err := ArchiveGetError(output); !strings.Contains(err.Error(), want) {
			t.Errorf("got %q, want %q", err, want)
		}
	}
}
