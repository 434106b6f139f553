package datacheck

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"pgha/tests/kit/must"
)

func TestClearMapChangesOnlyInvalidPagesOfMaps(t *testing.T) {
	var first page // its checksum is wrong for any other block
	binary.NativeEndian.PutUint16(first[upperOffset:], pageSize)
	binary.NativeEndian.PutUint16(first[specialOffset:], pageSize)
	binary.NativeEndian.PutUint16(first[checksumOffset:], first.checksum(0))
	damaged := bytes.Repeat(first[:], 3)
	dir := t.TempDir()
	must.Succeed(t, os.MkdirAll(filepath.Join(dir, "base/5"), 0o700))
	must.Succeed(t, ClearMap(t.Context(), dir, "base/5/8_vm", true)) // dropped
	for file, isMap := range map[string]bool{
		"base/5/7_fsm": true, "base/5/7_vm": true, "base/5/7": false, "base/5/7.1": false, "base/5/7_init": false, "base/../7_vm": false,
	} {
		must.Succeed(t, os.WriteFile(filepath.Join(dir, file), damaged, 0o600))
		if err := ClearMap(t.Context(), dir, file, true); (err == nil) != isMap {
			t.Errorf("%s: %v", file, err)
		}
		want := damaged
		if isMap {
			want = slices.Concat(first[:], zeroPage[:], zeroPage[:])
		}
		if got, err := os.ReadFile(filepath.Join(dir, file)); !bytes.Equal(got, want) {
			t.Errorf("%s has the wrong contents: %v", file, err)
		}
	}
}
