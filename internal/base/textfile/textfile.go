// Package textfile reads hand-edited files, handling BOMs, UTF-16 and CRLF.
package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"
	"golang.org/x/text/encoding/unicode"
)

// MaxSize is the size limit, a thousand times a typical hand-written file.
const MaxSize = 4 << 20

// Read reads the file at path, or standard input for "-". On a terminal, it says how to end the input.
func Read(path string) (string, error) {
	in := os.Stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		defer func() { _ = f.Close() }() // read-only
		in = f
	} else if term.IsTerminal(int(in.Fd())) {
		fmt.Fprintln(os.Stderr, "Paste the text, then press Enter and Ctrl-D:")
	}
	data, err := io.ReadAll(io.LimitReader(in, MaxSize+1))
	if err != nil {
		return "", fmt.Errorf("read %s: %w", path, err)
	}
	if len(data) > MaxSize {
		return "", fmt.Errorf("%s is larger than %d MB: check that this is the right file", path, MaxSize>>20)
	}
	text, err := Decode(data)
	if err != nil {
		return "", fmt.Errorf("%s %w", path, err)
	}
	return text, nil
}

// Decode returns data as UTF-8 with LF line endings. It detects UTF-16, which PowerShell writes, by its BOM, and rejects non-text
// data. Errors are worded to follow a file name.
func Decode(data []byte) (string, error) {
	if len(data) >= 2 && (binary.BigEndian.Uint16(data) == 0xfeff || binary.LittleEndian.Uint16(data) == 0xfeff) {
		decoded, err := unicode.UTF16(unicode.BigEndian, unicode.ExpectBOM).NewDecoder().Bytes(data)
		if err != nil || len(data)%2 != 0 {
			return "", errors.New("contains invalid UTF-16: save it as UTF-8")
		}
		data = decoded
	}
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	if bytes.IndexByte(data, 0) >= 0 {
		return "", errors.New("is not a text file, or is encoded as UTF-16: save it as UTF-8")
	}
	if !utf8.Valid(data) {
		line := 1
		for rest := data; ; line++ {
			current, after, _ := bytes.Cut(rest, []byte("\n"))
			if !utf8.Valid(current) {
				break
			}
			rest = after
		}
		return "", fmt.Errorf("is not valid UTF-8: check the characters in line %d, and save it as UTF-8", line)
	}
	return strings.ReplaceAll(string(data), "\r\n", "\n"), nil
}
