package external

import (
	"strconv"
	"strings"
	"testing"
)

func TestListNamesIsLimited(t *testing.T) {
	var names []string
	for i := range maxListedNames + 2 {
		names = append(names, strconv.Itoa(i), strconv.Itoa(i))
	}
	if got := listNames(names); !strings.HasSuffix(got, " and 2 more") {
		t.Errorf("got %q", got)
	}
}
