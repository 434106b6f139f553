package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"regexp"
	"slices"
	"text/template"

	"github.com/google/uuid"

	"pgha/api"
	"pgha/assets"
)

// zabbixTrigger reports one condition code at one of its severities.
type zabbixTrigger struct {
	api.CodeInfo
	DependsOn []zabbixTrigger // Zabbix holds the trigger back while one of these has fired
}

// repeats reports whether the trigger would describe the same fault as an earlier one.
func (t zabbixTrigger) repeats(earlier zabbixTrigger) bool {
	sharesAlert := slices.ContainsFunc(t.Alerts, func(alert string) bool { return slices.Contains(earlier.Alerts, alert) })
	return sharesAlert || t.Class == api.ClassRedundancy && earlier.Code == api.CodeMemberUnreachable
}

// zabbixTriggers returns the triggers, the most urgent first. Each depends only on earlier ones, so none hides a more severe problem.
func zabbixTriggers() (triggers []zabbixTrigger) {
	var causes, consequences []api.CodeInfo
	prefix := ""
	for _, info := range api.Codes() {
		if info.Code == api.CodeEtcd { // the components' rows begin here
			prefix = "the node fails at "
		}
		info.Meaning = prefix + info.Meaning
		if info.Class == api.ClassRedundancy {
			consequences = append(consequences, info)
		} else {
			causes = append(causes, info)
		}
	}
	for _, severity := range []api.Severity{api.SeverityCritical, api.SeverityWarning, api.SeverityNote} {
		for _, info := range slices.Concat(causes, consequences) {
			if info.Severity != severity && info.OtherSeverity != severity {
				continue
			}
			info.Severity = severity
			t := zabbixTrigger{CodeInfo: info}
			t.DependsOn = slices.DeleteFunc(slices.Clone(triggers), func(earlier zabbixTrigger) bool { return !t.repeats(earlier) })
			triggers = append(triggers, t)
		}
	}
	return triggers
}

// writeZabbixTemplate writes the template in the import format of Zabbix 6.0.
func writeZabbixTemplate(w io.Writer) error {
	link := regexp.MustCompile(`\[([^]]*)\]\([^)]*\)`)
	t, err := template.New("zabbix.yaml.tmpl").Delims("<%", "%>").Funcs(template.FuncMap{
		// Zabbix accepts only version 4, and updates the objects of an earlier import if their UUIDs are the same.
		"uuid": func(name ...any) string {
			id := uuid.NewHash(sha256.New(), uuid.Nil, fmt.Append(nil, name...), 4)
			return fmt.Sprintf("%x", id[:])
		},
		"withoutLinks": func(markdown string) string { return link.ReplaceAllString(markdown, "$1") },
	}).ParseFS(assets.Templates, "zabbix.yaml.tmpl")
	if err != nil {
		return fmt.Errorf("read the Zabbix template: %w", err)
	}
	return t.Execute(w, zabbixTriggers())
}
