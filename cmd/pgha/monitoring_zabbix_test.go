package main

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
	"github.com/google/uuid"

	"pgha/api"
)

type exportedTrigger struct {
	Name, Expression, Priority, Description string
	Dependencies                            []exportedTrigger
}

// parseZabbixTriggers returns the template's text, and its triggers by name.
func parseZabbixTriggers(t *testing.T) (text string, byName map[string]exportedTrigger) {
	t.Helper()
	var out bytes.Buffer
	if err := writeZabbixTemplate(&out); err != nil {
		t.Fatal(err)
	}
	var file struct {
		Export struct {
			Templates []struct {
				Items []struct{ Triggers []exportedTrigger }
			}
		} `yaml:"zabbix_export"`
	}
	if err := yaml.Unmarshal(out.Bytes(), &file); err != nil {
		t.Fatal(err)
	}
	byName = map[string]exportedTrigger{}
	for _, item := range file.Export.Templates[0].Items {
		for _, trigger := range item.Triggers {
			for _, d := range trigger.Dependencies {
				if byName[d.Name].Expression != d.Expression {
					t.Errorf("%s depends on %s, which is not an earlier trigger", trigger.Name, d.Name)
				}
			}
			byName[trigger.Name] = trigger
		}
	}
	return out.String(), byName
}

func TestZabbixTemplateCoversEveryCode(t *testing.T) {
	text, triggers := parseZabbixTriggers(t)
	seen := map[uuid.UUID]bool{}
	for _, match := range regexp.MustCompile(`uuid: (.*)`).FindAllStringSubmatch(text, -1) {
		id, err := uuid.Parse(match[1])
		if err != nil || len(match[1]) != 32 || id.Version() != 4 || id.Variant() != uuid.RFC4122 || seen[id] {
			t.Errorf("the UUID %s is invalid or repeated", match[1])
		}
		seen[id] = true
	}
	if len(seen) <= len(triggers) {
		t.Errorf("%d UUIDs for %d triggers", len(seen), len(triggers))
	}
	priorities := map[api.Severity]string{api.SeverityNote: "INFO", api.SeverityWarning: "WARNING", api.SeverityCritical: "HIGH"}
	for _, info := range api.Codes() {
		for severity, priority := range priorities {
			if info.Class == api.ClassOutage {
				priority = "DISASTER"
			}
			trigger, found := triggers[fmt.Sprintf("pgha: %s (%s)", info.Code, severity)]
			if found != (severity == info.Severity || severity == info.OtherSeverity) || found && trigger.Priority != priority {
				t.Errorf("%s as %s has the trigger %+v", info.Code, severity, trigger)
			}
		}
	}
	for name, want := range map[string]string{"unclassified": "Meaning: an older", "etcd": "Meaning: the node fails at running"} {
		if got := triggers["pgha: "+name+" (warning)"].Description; !strings.HasPrefix(got, want) {
			t.Errorf("%s has the description %q", name, got)
		}
	}
}

func TestZabbixReportsAFaultOnce(t *testing.T) {
	_, triggers := parseZabbixTriggers(t)
	for consequence, cause := range map[string]string{
		"commits_at_risk (critical)":    "member_unreachable (critical)",
		"node_loss_uncovered (warning)": "member_unreachable (critical)",
		"commit_wait (critical)":        "strict_writes_wait (critical)",
		"primary_disk (warning)":        "disk_low (critical)",
	} {
		isCause := func(d exportedTrigger) bool { return d.Name == "pgha: "+cause }
		if !slices.ContainsFunc(triggers["pgha: "+consequence].Dependencies, isCause) {
			t.Errorf("%s does not depend on %s", consequence, cause)
		}
	}
}
