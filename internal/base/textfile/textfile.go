// Package textfile reads files that people have written, as editors and shells save them.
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

	"golang.org/x/text/encoding/unicode"
)

// MaxFile bounds a file that somebody has typed: it is a thousand times what people write.
const MaxFile = 4 << 20

// Read reads the file at path, or standard input for "-".
func Read(path string) (string, error) {
	in := os.Stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		defer func() { _ = f.Close() }() // it was read alone
		in = f
	}
	data, err := io.ReadAll(io.LimitReader(in, MaxFile+1))
	if err != nil {
		return "", fmt.Errorf("read %s: %w", path, err)
	}
	if len(data) > MaxFile {
		return "", fmt.Errorf("%s has more than %d MB: this is another file", path, MaxFile>>20)
	}
	text, err := Text(data)
	if err != nil {
		return "", fmt.Errorf("%s %w", path, err)
	}
	return text, nil
}

// Text gives the characters of a text, with line feeds alone at the ends of its lines. UTF-16 is
// known by its byte-order mark: PowerShell writes it. What is no text is refused; the error goes
// on after the name of the file.
func Text(data []byte) (string, error) {
	if len(data) >= 2 && (binary.BigEndian.Uint16(data) == 0xfeff || binary.LittleEndian.Uint16(data) == 0xfeff) {
		decoded, err := unicode.UTF16(unicode.BigEndian, unicode.ExpectBOM).NewDecoder().Bytes(data)
		if err != nil || len(data)%2 != 0 {
			return "", errors.New("is damaged UTF-16: save it as UTF-8")
		}
		data = decoded
	}
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	if bytes.IndexByte(data, 0) >= 0 {
		return "", errors.New("is no text, or saved as UTF-16: save it as UTF-8")
	}
	if !utf8.Valid(data) {
		line := 1
		for rest := data; ; line++ {
			this, after, _ := bytes.Cut(rest, []byte("\n"))
			if !utf8.Valid(this) {
				break
			}
			rest = after
		}
		return "", fmt.Errorf("is not saved as UTF-8: see the letters of line %d, and save it again", line)
	}
	return strings.ReplaceAll(string(data), "\r\n", "\n"), nil
}
