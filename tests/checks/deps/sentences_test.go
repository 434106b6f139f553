package deps

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode"
)

// legacyFile translates the sentences of older versions into fields.
const legacyFile = "api/legacy.go"

// foreignReaders lists the files that read the messages of other programs, where these give no code that is precise enough.
var foreignReaders = []string{
	// PostgreSQL's errors and log
	"internal/daemon/databases/maintenance_database.go", "internal/daemon/databases/replaced_files.go",
	"internal/daemon/databases/start_failure.go", "internal/host/logs/audit_text.go", "internal/node/install/adopt_check.go",
	"internal/node/programs/settings_trial.go", "internal/ops/dbimport/lockout.go", "internal/ops/dbimport/remedies.go",
	"internal/ops/restore/engine/candidates.go", "internal/ops/restore/engine/replay.go", "internal/ops/rolling/rejoin.go",
	"internal/pg/maintain/sequences.go", "internal/pg/postgres/stuck_replica.go", "internal/pg/truncated/index.go",
	"internal/node/advice/data_fault.go",
	// Patroni, PgBouncer and HAProxy
	"internal/daemon/databases/restart.go", "internal/daemon/databases/probe.go", "internal/host/logs/query.go",
	// etcd
	"embedded/fatal.go", "embedded/join.go", "embedded/server.go",
	// apt and systemctl
	"internal/ops/extension/add.go", "internal/host/harden/items_system.go",
	// Go's packages flag and crypto/tls
	"cmd/pgha/help.go", "internal/ui/doctor/checks_network.go",
}

// wordingIndependent lists the functions that search one of pgha's sentences for something other than fixed words, and says for what.
// Most of them only tidy a line for display.
var wordingIndependent = map[string]string{
	"cmd/pgha.withStartupAdvice":           "the line that a condition renders as",
	"internal/base/neterr.Advise":          "the text of the error that it wraps",
	"internal/base/remedy.Split":           "the command that its own error appended",
	"internal/daemon/notify.conditionText": "the name of a node, which it would print twice",
	"internal/host/logs.auditChanges":      "the kind of an operation, which ops.describeEnd puts first",
	"internal/host/logs.failStatement":     "the mark of a redacted password",
	"internal/node/advice.startGeneration": `"this node", which it replaces by a name; other words are shown unchanged`,
	"internal/node/programs.tryStart":      "the path of a temporary directory",
	"internal/ops.Observe":                 "the title of a condition's code, which it omits",
	"internal/ops/upgrade.decideTrial":     "labels of conditions, which never change",
	"internal/ui/bundle.redactClientData":  "a JSON key in a torn line of the log",
}

// TestNoCodeReadsOwnSentences keeps the wording of messages from becoming an interface.
func TestNoCodeReadsOwnSentences(t *testing.T) {
	used := map[string]bool{}
	for _, f := range moduleFiles(t) {
		if f.isTest() || f.path == legacyFile {
			continue
		}
		for _, read := range findSentenceReads(f.ast) {
			function := f.dir() + "." + read.function
			switch {
			case slices.Contains(foreignReaders, f.path):
				used[f.path] = true
			case wordingIndependent[function] != "":
				used[function] = true
			default:
				t.Errorf("%s: %s depends on the wording of a message: use an error value, a reason (internal/base/reasons) or a field. "+
					"If another program wrote the message, add the file to foreignReaders", position(read.at), function)
			}
		}
	}
	for _, exception := range slices.Concat(foreignReaders, slices.Sorted(maps.Keys(wordingIndependent))) {
		if !used[exception] {
			t.Errorf("%s reads no message: delete or correct its exception", exception)
		}
	}
}

var (
	// sentenceField matches the names of the fields that hold text for people.
	sentenceField = regexp.MustCompile(`^(Message|Msg|Text|Remedy|Problems?|Verdict|ToDo|Warning|Err|Error|Refusal|Waiting|Astray|` +
		`Failure|StartFailure|StreamError)$`)
	// stringSearch matches the functions that look for their second argument in their first.
	stringSearch = regexp.MustCompile(`^(strings|bytes)\.(Contains|Count|Cut|EqualFold|Has|Index|LastIndex|Replace|Split|Trim(Pre|Suf)fix)|` +
		`^fmt\.Sscanf$|^slices\.(Contains|Index)$`)
	// regexpSearch matches the methods of a regular expression that search their first argument.
	regexpSearch = regexp.MustCompile(`\.(Match|MatchString|Find(All)?(String)?(Submatch)?(Index)?)$`)
)

type sentenceRead struct {
	function string
	at       ast.Node
}

// findSentenceReads returns the places in a file that search a sentence, or compare one with fixed words. It works without types:
// it knows a sentence by the method Error and by the names of fields, and follows it through the variables of one function.
func findSentenceReads(file *ast.File) (reads []sentenceRead) {
	for _, declaration := range file.Decls {
		name := "" // for a function literal in the value of a global variable
		if function, ok := declaration.(*ast.FuncDecl); ok {
			name = function.Name.Name
		}
		variables := sentenceVariables{}
		for n := range ast.Preorder(declaration) {
			variables.track(n)
			if variables.isReadBy(n) {
				reads = append(reads, sentenceRead{name, n})
			}
		}
	}
	return reads
}

// sentenceVariables has the names of the variables to which a sentence has been assigned.
type sentenceVariables map[string]bool

func (v sentenceVariables) track(n ast.Node) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			if v.isSentence(value) {
				v[types.ExprString(n.Lhs[i])] = true
			}
		}
	case *ast.RangeStmt:
		if n.Value != nil && v.isSentence(n.X) {
			v[types.ExprString(n.Value)] = true
		}
	}
}

// isSentence reports whether e is a sentence, or is made from one by concatenation, slicing or a function of package strings.
func (v sentenceVariables) isSentence(e ast.Expr) bool {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return v[e.Name]
	case *ast.SelectorExpr:
		return sentenceField.MatchString(e.Sel.Name)
	case *ast.IndexExpr:
		return v.isSentence(e.X)
	case *ast.SliceExpr:
		return v.isSentence(e.X)
	case *ast.BinaryExpr:
		return e.Op == token.ADD && (v.isSentence(e.X) || v.isSentence(e.Y))
	case *ast.CallExpr:
		function := types.ExprString(e.Fun)
		if strings.HasPrefix(function, "strings.") || strings.HasPrefix(function, "fmt.Sprint") || function == "[]byte" {
			return slices.ContainsFunc(e.Args, func(arg ast.Expr) bool { return v.isSentence(arg) || types.ExprString(arg) == "err" })
		}
		return strings.HasSuffix(function, ".Error") && len(e.Args) == 0
	}
	return false
}

func (v sentenceVariables) isReadBy(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CallExpr:
		function := types.ExprString(n.Fun)
		if stringSearch.MatchString(function) {
			return len(n.Args) >= 2 && v.isSentence(n.Args[0]) && !isPunctuation(n.Args[1])
		}
		return regexpSearch.MatchString(function) && slices.ContainsFunc(n.Args, v.isSentence)
	case *ast.BinaryExpr:
		isComparison := n.Op == token.EQL || n.Op == token.NEQ
		return isComparison && ((v.isSentence(n.X) && isFixedWords(n.Y)) || (v.isSentence(n.Y) && isFixedWords(n.X)))
	case *ast.SwitchStmt:
		return n.Tag != nil && v.isSentence(n.Tag)
	}
	return false
}

// isPunctuation reports whether e is a string literal without letters, such as a line break.
func isPunctuation(e ast.Expr) bool {
	text, isLiteral := stringLiteral(e)
	return isLiteral && !strings.ContainsFunc(text, unicode.IsLetter)
}

var sentinelText = regexp.MustCompile(`\b[eE]rr[A-Z]\w*\.Error\(\)$`)

// isFixedWords reports whether e has a literal with letters, or is the text of a sentinel error. A comparison of two variables only
// notices a change, and one with a named constant follows when that is reworded.
func isFixedWords(e ast.Expr) bool {
	if sum, ok := e.(*ast.BinaryExpr); ok {
		return isFixedWords(sum.X) || isFixedWords(sum.Y)
	}
	text, _ := stringLiteral(e)
	return strings.ContainsFunc(text, unicode.IsLetter) || sentinelText.MatchString(types.ExprString(e))
}

func stringLiteral(e ast.Expr) (text string, ok bool) {
	literal, ok := e.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return "", false
	}
	text, err := strconv.Unquote(literal.Value)
	return text, err == nil
}

func TestSentenceCheckDetectsReads(t *testing.T) {
	for body, want := range map[string]int{
		`strings.Contains(err.Error(), "does not know the task")`:          1,
		`strings.Contains(err.Error(), ErrStopping.Error())`:               1,
		`strings.Contains(cause.Message, " "+c.Subject+" ")`:               1,
		`strings.Cut(e.Node+": "+e.Text, "; to do: ")`:                     1,
		`strings.HasPrefix(strings.ToLower(s.Verdict), healthy)`:           1,
		`strings.Contains(fmt.Sprint(err), "stopping")`:                    1,
		`deniedPath.FindStringSubmatch(f.Store.Problem)`:                   1,
		`text := err.Error(); pattern.MatchString(text)`:                   1,
		`for _, line := range s.ToDo { strings.HasSuffix(line, "again") }`: 1,
		`slices.Contains(s.Problems, "the disk is full")`:                  1,
		`_ = c.Message == name+" is down"`:                                 1,
		`_ = ErrStopping.Error() != e.Message`:                             1,
		`switch err.Error() { case "stopped": }`:                           1,

		`errors.Is(err, reasons.UnknownTask)`:     0,
		`_ = c.Message == "" || c.Text == other`:  0,
		`strings.Cut(err.Error(), "\n")`:          0,
		`strings.HasPrefix(scanner.Text(), "#x")`: 0,
		`strings.Contains(path, "postgresql")`:    0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "p.go", "package p\nfunc f() {"+body+"}", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(findSentenceReads(file)); got != want {
			t.Errorf("%s: found %d reads, want %d", body, got, want)
		}
	}
}

// wordedValues lists the constants that read like messages, but that nodes store or send and then compare as a whole. They are
// values of a field, as released in 0.6.0. To show other words, translate the value where it is displayed.
var wordedValues = map[string]string{
	"api.EtcdDeaf":    "hears no leader",
	"api.EtcdStopped": "does not run",
	"internal/daemon/heartbeatproc.needsSetup": "the heart has just been met",
	"internal/node.StatePatroniUnreachable":    "patroni does not answer",
	"internal/node/selffence.whyUnlisted":      "it is not on the member list",
	"internal/ops/integrity.brokenCatalog":     "PostgreSQL cannot read a system catalog of the database postgres",
	"internal/pg/patroni.FailedCopyText":       "the last copy from the primary failed",
	"internal/pg/patroni.NoSlotForRewind":      "the primary has no free connection slot for a rewind",
	"internal/ui/doctor.srcRepository":         "the store of the backups",
	"internal/ui/doctor.timeoutReason":         "no answer in time",
}

func TestWordedValuesStayAsReleased(t *testing.T) {
	declared := map[string]string{}
	for _, f := range moduleFiles(t) {
		for n := range ast.Preorder(f.ast) {
			if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Values) == 1 && !f.isTest() {
				declared[f.dir()+"."+spec.Names[0].Name], _ = stringLiteral(spec.Values[0])
			}
		}
	}
	for name, want := range wordedValues {
		if declared[name] != want {
			t.Errorf("%s is %q, but older nodes send and expect %q", name, declared[name], want)
		}
	}
}
