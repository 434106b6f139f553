package deps

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// requestsFile pins the requests of the released version. It comes from the git history and never from the working tree, so a change
// cannot approve itself. After a release, run this command and delete the guards that the test then reports as unused:
//
//	go test ./tests/checks/deps -run TestReleaseAcceptsRequests -release COMMIT
const requestsFile = "testdata/released_requests.json"

var releaseCommit = flag.String("release", "", "replace "+requestsFile+" with the requests of this released commit")

type release struct {
	Commit   string             `json:"commit"`
	Requests map[string]request `json:"requests"`
}

// guard names the code that keeps a new field, task or route from the released version, or that handles the refusal.
type guard struct {
	function string // PACKAGE.NAME of a function or a method, or the path of a Python module
	check    string // a name or a part of a string in that function: a version check, a new flag, or the text of the refusal
}

// guards has an entry for each addition that the released version rejects. The test prints the key.
var guards = map[string]guard{
	"operation restore .allow_data_loss":    {"main.restoreCommand", "allowLossFlag"},
	"operation backup-on .host_key":         {"main.hostKeyToConfirm", "hostKeyFlag"},
	"task try-backup-store .secrets.ca":     {"enable.secretsForPeers", "RequireOneVersion"},
	"task prove-repository .secrets.ca":     {"enable.secretsForPeers", "RequireOneVersion"},
	"operation restore .request_id":         {"main.restoreCommand", "requestIDFlag"},
	"task find-unwritable-dirs":             {"rolling.requireTablespaces", "Version"},
	"task install-other-updates":            {"updates.decideStep", "hasOneVersion"},
	"route GET /v1/replay":                  {"assets/launcher/pgha_replay.py", "NOT_FOUND"},
	"task find-database-copies":             {"integrity.continueOn", "isOlderVersion"},
	"task find-unreadable-files":            {"rolling.decideVerifiable", "Version"},
	"task notify-exchange .*.open.command":  {"notify.exchange", "RequireOneVersion"},
	"task notify-exchange .*.open.involved": {"notify.exchange", "RequireOneVersion"},
	"task notify-exchange .*.open.reason":   {"notify.exchange", "RequireOneVersion"},
	"task set-data-aside .keep":             {"rolling.newSetAsideRequest", "Version"},
	"task list-timelines":                   {"integrity.findFork", "isOlderVersion"},
}

func TestReleaseAcceptsRequests(t *testing.T) {
	if *releaseCommit != "" {
		pinRelease(t, *releaseCommit)
	}
	text, err := os.ReadFile(requestsFile)
	if err != nil {
		t.Fatal(err)
	}
	var released release
	if err := json.Unmarshal(text, &released); err != nil {
		t.Fatal(err)
	}
	if len(released.Requests) < 100 {
		t.Fatalf("%s has only %d requests", requestsFile, len(released.Requests))
	}
	for _, problem := range checkRequests(t, released.Requests, loadProgram(t, moduleFiles(t)), guards) {
		t.Errorf("compared with release %s, %s", released.Commit, problem)
	}
}

func hasPythonGuard(g guard) bool {
	source, err := os.ReadFile(filepath.Join(root, g.function))
	return err == nil && bytes.Contains(source, []byte(g.check))
}

func pinRelease(t *testing.T, commit string) {
	t.Helper()
	git := func(args ...string) []byte {
		cmd := exec.Command("git", args...)
		cmd.Dir, cmd.Stderr = root, os.Stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("git %s: %v", args[0], err)
		}
		return out
	}
	commit = strings.TrimSpace(string(git("rev-parse", "--verify", "--short=8", commit+"^{commit}")))
	archive := git("archive", "--format=zip", "-0", commit)
	tree, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		t.Fatal(err)
	}
	files, err := parseTree(tree)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.MarshalIndent(release{commit, loadProgram(t, files).requests(t)}, "", "\t")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(requestsFile, append(text, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
}

// checkRequests returns the reasons why p and the released version could reject each other's requests.
func checkRequests(t *testing.T, released map[string]request, p *program, guards map[string]guard) []string {
	t.Helper()
	var problems, additions []string
	current := p.requests(t)
	for name := range released {
		if _, ok := current[name]; !ok {
			problems = append(problems, name+" is gone: restore it")
		}
	}
	for name, now := range current {
		for _, reason := range now.unclear {
			problems = append(problems, name+" "+reason+": its JSON cannot be compared")
		}
		before, known := released[name]
		switch {
		case known:
			changed, added := compareFields(name, before, now)
			problems = append(problems, changed...)
			additions = append(additions, added...)
		case strings.HasPrefix(name, "operation "), strings.HasPrefix(name, "local "):
			// Only the operator's new command fails, and it has changed nothing.
		default:
			additions = append(additions, name)
		}
	}
	for _, name := range additions {
		if g, ok := guards[name]; !ok {
			problems = append(problems, name+" needs a guard: the release rejects it, so check the version first and add this key to guards")
		} else if !p.hasGuard(g) && !hasPythonGuard(g) {
			problems = append(problems, fmt.Sprintf("%s has lost its guard: no function %s contains %q", name, g.function, g.check))
		}
	}
	for name := range guards {
		if !slices.Contains(additions, name) {
			problems = append(problems, name+" has an unused guard: delete it")
		}
	}
	slices.Sort(problems)
	return problems
}

// compareFields returns the changes that no guard can make safe, and the new fields that the release rejects once they are set.
func compareFields(name string, before, now request) (problems, additions []string) {
	for path := range before.Fields {
		if now.Fields[path] == "" {
			problems = append(problems, name+" "+path+" is gone: the release still sends it")
		}
	}
	for path, kind := range now.Fields {
		field, was := name+" "+path, before.Fields[path]
		parent := path[:max(1, strings.LastIndex(path, "."))]
		switch {
		case was != "" && was != kind:
			problems = append(problems, fmt.Sprintf("%s has changed from %s to %s: add a new field instead", field, was, kind))
		case was != "", !before.Strict: // the release knows or ignores the field
		case before.Fields[parent] != now.Fields[parent]: // the parent is reported
		case now.omitted[path]:
			additions = append(additions, field)
		default:
			problems = append(problems, field+" is always sent: the release rejects the request, so tag the field with omitzero")
		}
	}
	return problems, additions
}

// hasGuard shows only that the check exists. Whether it covers every sender is for the review of the entry.
func (p *program) hasGuard(g guard) bool {
	for object, fn := range p.funcs {
		if shortName(object) != g.function || g.check == "" {
			continue
		}
		for n := range ast.Preorder(fn.Body) {
			if name, ok := n.(*ast.Ident); ok && name.Name == g.check || strings.Contains(stringValue(n), g.check) {
				return true
			}
		}
	}
	return false
}

// sampleProgram returns a program whose type In has the given fields. use declares a task, an operation or a route for it.
func sampleProgram(t *testing.T, fields, use string) *program {
	t.Helper()
	files, err := parseTree(fstest.MapFS{
		"api/api.go": {Data: []byte(`package api
			type Op[In, Out any] string
			func Read(v any) {}
			func ReadStrictly(v any) {}
			func Answers[In any](func(any, In)) func() { return nil }`)},
		"internal/node/node.go": {Data: []byte(`package node
			import ("time"; "pgha/api"; "example.com/other")
			type Task[In, Out any] struct{ Name string }
			type Access int
			const Operator, Members Access = 0, 1
			func (Access) Allow(string, func()) int { return 0 }
			func send() { RequireOneVersion() }
			type Base struct{ A int }
			type Custom int
			func (*Custom) UnmarshalJSON([]byte) error { return nil }
			type In struct{` + strings.ReplaceAll(fields, "'", "`") + "}\n" + use)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return loadProgram(t, files)
}

func TestRequestCheckDetectsChangedFields(t *testing.T) {
	for _, c := range []struct{ name, before, now, want string }{
		{"unchanged", `A int; B []*In`, `A int; B []*In`, ""},
		{"new field", `A int`, `A, B int`, ".b is always sent"},
		{"new pointer", `A int`, `A int; B *int`, ".b is always sent"},
		{"omitempty", ``, `B int 'json:"b,omitempty"'`, ".b needs a guard"},
		{"omitempty on a struct", ``, `B time.Time 'json:"b,omitempty"'`, ".b is always sent"},
		{"omitzero on a struct", ``, `B Base 'json:"b,omitzero"'`, ".b needs a guard"},
		{"never sent", ``, `b int; C int 'json:"-"'`, ""},
		{"nested", `N *struct{ A int }`, `N *struct{ A, B int }`, ".n.b is always sent"},
		{"in elements", `N map[string][]struct{}`, `N map[string][]Base`, ".n.*.*.a is always sent"},
		{"new embedded struct", ``, `Base`, ".a is always sent"},
		{"moved into an embedded struct", `A int`, `Base`, ""},
		{"other case", `A int`, `X int 'json:"a"'`, ""},
		{"two cases", `A int`, `A int; X int 'json:"a"'`, ".a names two fields"},
		{"removed", `A int`, ``, ".a is gone"},
		{"other type", `A int`, `A string`, ".a has changed from int to string"},
		{"other unit", `A int64`, `A time.Duration`, ".a has changed from int64 to time.Duration"},
		{"quoted", `A int`, `A int 'json:",string"'`, ".a has changed from int to int as string"},
		{"own decoder", `A int`, `A Custom`, ".a has changed from int to int with UnmarshalJSON"},
		{"interface", `A any`, `A any`, ".a has no fixed type"},
		{"other module", `A other.T`, `A other.T`, ".a has a type of another module"},
	} {
		t.Run(c.name, func(t *testing.T) {
			released := sampleProgram(t, c.before, sampleTask).requests(t)
			problems := checkRequests(t, released, sampleProgram(t, c.now, sampleTask), nil)
			expectProblem(t, problems, "task t", c.want)
		})
	}
}

const sampleTask = `var _ = Task[In, int]{Name: "t"}`

func TestRequestCheckKnowsEachReceiver(t *testing.T) {
	for _, c := range []struct{ name, use, newField, newReceiver string }{
		{"task t", sampleTask, ".b is always sent", "needs a guard"},
		{"operation o", `const _ api.Op[In, int] = "o"`, ".b is always sent", ""},
		{"route POST /r", `var _ = Members.Allow("POST /r", func() { api.Read(&In{}) })`, "", "needs a guard"},
		{"route POST /r", `var _ = Members.Allow("POST /r", h); func h() { api.ReadStrictly(&In{}) }`, ".b is always sent", "needs a guard"},
		{"route POST /r", `var _ = Members.Allow("POST /r", api.Answers(func(any, In) {}))`, ".b is always sent", "needs a guard"},
		{"route GET /r", `var _ = Members.Allow("GET /r", func() {})`, "", "needs a guard"},
		{"local route POST /r", `var _ = Operator.Allow("POST /r", func() { api.Read(&In{}) })`, ".b is always sent", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			released := sampleProgram(t, `A int`, c.use).requests(t)
			now := sampleProgram(t, `A, B int`, c.use)
			expectProblem(t, checkRequests(t, released, now, nil), c.name, c.newField)
			expectProblem(t, checkRequests(t, nil, now, nil), c.name, c.newReceiver)
			expectProblem(t, checkRequests(t, released, sampleProgram(t, ``, ``), nil), c.name, "is gone")
		})
	}
}

func TestRequestCheckVerifiesGuards(t *testing.T) {
	released := sampleProgram(t, ``, sampleTask).requests(t)
	const optional = `B int 'json:",omitzero"'`
	for _, c := range []struct {
		fields string
		guard  guard
		want   string
	}{
		{optional, guard{"node.send", "RequireOneVersion"}, ""},
		{optional, guard{"node.send", "other"}, "has lost its guard"},
		{optional, guard{"node.other", "RequireOneVersion"}, "has lost its guard"},
		{``, guard{"node.send", "RequireOneVersion"}, "has an unused guard"},
	} {
		problems := checkRequests(t, released, sampleProgram(t, c.fields, sampleTask), map[string]guard{"task t .b": c.guard})
		expectProblem(t, problems, "task t .b", c.want)
	}
}

// expectProblem expects no problem if want is empty, and otherwise this one alone. It ignores the advice after the colon.
func expectProblem(t *testing.T, problems []string, name, want string) {
	t.Helper()
	if want != "" {
		want = name + " " + want
	}
	got, _, _ := strings.Cut(strings.Join(problems, "; "), ":")
	if got != want || len(problems) > 1 {
		t.Errorf("the problems are %q, want %q", problems, want)
	}
}
