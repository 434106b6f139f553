package tablerestore

import (
	"strings"
	"testing"
)

func TestDecideUndoColumns(t *testing.T) {
	of := func(columns ...column) shape { return shape{columns: columns} }
	id, note := column{Name: "id", Type: "int", Equals: "="}, column{Name: "note", Type: "text"}
	plainID, keyNote := column{Name: "id", Type: "int"}, column{Name: "note", Type: "text", Equals: "="}
	for name, c := range map[string]struct {
		old, live shape
		want      string
	}{
		"same":             {of(id, note), of(id, note), ""},
		"added column":     {of(id), of(note, id), ""},
		"renamed table":    {of(id), of(), "no table"},
		"no key":           {of(note), of(note), "no primary key"},
		"no columns":       {of(), of(), "no primary key"},
		"former children":  {shape{[]column{id}, true}, of(id), "inherit"},
		"present children": {of(id), shape{[]column{id}, true}, "inherit"},
		"dropped column":   {of(id, note), of(id), "column note"},
		"other type":       {of(id, note), of(id, column{Name: "note", Type: "int"}), "column note"},
		"now generated":    {of(id, note), of(id, column{Name: "note", Type: "text", Generated: true}), "column note"},
		"new key":          {of(plainID), of(id), "key has changed"},
		"narrower key":     {of(id, keyNote), of(id, note), "key has changed"},
		"key on new data":  {of(id), of(id, keyNote), "key has changed"},
	} {
		columns, impossible := decideUndoColumns(c.old, c.live)
		isPossible := impossible == "" && len(columns) == len(c.old.columns)
		if !strings.Contains(impossible, c.want) || isPossible != (c.want == "") {
			t.Errorf("%s: got %v and %q, want %q", name, columns, impossible, c.want)
		}
	}
}
