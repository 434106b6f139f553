package main

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestPasswordEncodings(t *testing.T) {
	for _, file := range []string{
		"p w\n", "\ufeffp w\r\n", "p w\n\xfc", "\xff\xfep\x00 \x00w\x00\r\x00\n\x00", "\xfe\xff\x00p\x00 \x00w\x00\n",
	} {
		// A terminal sends no end of file after the line.
		in := io.MultiReader(strings.NewReader(file), iotest.ErrReader(errors.New("read past the first line")))
		if got, err := readPasswordLine(in); err != nil || got != "p w" {
			t.Errorf("%q: got %q, %v", file, got, err)
		}
	}
}
