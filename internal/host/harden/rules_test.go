package harden

import (
	"regexp"
	"slices"
	"testing"
)

// userlandRules returns the rules that are tested against fakeDebian, including probe-only rules.
func userlandRules() []Rule {
	return slices.Concat(pamRules(), accountRules(), privilegeRules(), auditRules(), loggingRules(), updateRules(),
		timeRules(), serviceRules(), cronRules(), fileRules(), aideRules())
}

func TestRulesAreDocumented(t *testing.T) {
	ids := map[string]bool{}
	ref := regexp.MustCompile(`^(CIS Debian 12 1\.1\.0 \d|ANSSI R\d|Lynis [A-Z]+-\d|pgdsat 2\.0 \d)`)
	for _, r := range append(userlandRules(), postgresRules()...) {
		if ids[r.ID] {
			t.Errorf("%s is there twice", r.ID)
		}
		ids[r.ID] = true
		if !regexp.MustCompile(`^[a-z0-9]+(-[a-z0-9]+)*$`).MatchString(r.ID) || r.Title == "" ||
			r.Why == "" || len(r.Refs) == 0 || r.Items == nil {
			t.Errorf("%s lacks something: %+v", r.ID, r)
		}
		for _, x := range r.Refs {
			if !ref.MatchString(x) {
				t.Errorf("%s refers to %q", r.ID, x)
			}
		}
	}
}
