package textfile

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/quick"
	"unicode/utf16"
)

func encodeUTF16(s string, high, low int) []byte {
	var out []byte
	for _, u := range append([]uint16{0xfeff}, utf16.Encode([]rune(s))...) {
		pair := []byte{byte(u >> 8), byte(u)}
		out = append(out, pair[high], pair[low])
	}
	return out
}

func TestDecode(t *testing.T) {
	const want = "name: zoë\nport: 1\n"
	for name, data := range map[string][]byte{
		"plain": []byte(want), "with a mark": []byte("\ufeff" + want), "of Windows": []byte("name: zoë\r\nport: 1\r\n"),
		"of PowerShell": encodeUTF16(want, 1, 0), "UTF-16, the other way": encodeUTF16(want, 0, 1),
	} {
		if got, err := Decode(data); err != nil || got != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	for data, wantErr := range map[string]string{
		"a: b\nname: zo\xeb\n": "line 2", "a\x00b\x00": "UTF-16", "\xff\xfea": "invalid UTF-16",
	} {
		if got, err := Decode([]byte(data)); err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Errorf("%q: %q, %v", data, got, err)
		}
	}
}

func TestDecodePreservesUTF8(t *testing.T) {
	if err := quick.Check(func(s string) bool {
		s = strings.NewReplacer("\x00", "", "\r\n", "\n").Replace(strings.TrimPrefix(strings.ToValidUTF8(s, ""), "\ufeff"))
		if strings.Contains(s, "\r\n") || strings.HasPrefix(s, "\ufeff") {
			return true // the replacement produced a new CRLF or BOM
		}
		got, err := Decode([]byte(s))
		return err == nil && got == s
	}, nil); err != nil {
		t.Error(err)
	}
}

func TestRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, make([]byte, MaxSize+1), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path); err == nil || !strings.Contains(err.Error(), "4 MB") {
		t.Errorf("too large: %v", err)
	}
	if _, err := Read(path + "x"); err == nil || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("not there: %v", err)
	}
}
