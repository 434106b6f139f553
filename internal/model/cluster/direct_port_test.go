package cluster

import (
	"strconv"
	"testing"
)

func TestParseDirectPort(t *testing.T) {
	for n := -1; n < 66000; n++ {
		port, err := ParseDirectPort(strconv.Itoa(n))
		if valid := n >= 1024 && n <= 65535; (err == nil) != valid || valid && int(port) != n {
			t.Fatalf("%d: port %d, error %v", n, port, err)
		}
	}
	for text, valid := range map[string]bool{"": true, "off": true, "on": false, "5434 5435": false, "0x153a": false} {
		if port, err := ParseDirectPort(text); port != 0 || (err == nil) != valid {
			t.Errorf("%q: port %d, error %v", text, port, err)
		}
	}
}
