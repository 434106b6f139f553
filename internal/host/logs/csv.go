package logs

import (
	"regexp"
	"strings"
)

// PostgreSQL writes each message to a text file and to a CSV file of the same name. jsonlog would need PostgreSQL 15.
const (
	textSuffix = ".log"
	csvSuffix  = ".csv"
	timeLayout = "2006-01-02 15:04:05.000"
)

// The columns of csvlog. New versions of PostgreSQL append theirs.
const (
	columnTime        = 0
	columnUser        = 1
	columnDatabase    = 2
	columnPID         = 3
	columnSource      = 4
	columnSession     = 5
	columnLine        = 6
	columnActivity    = 7
	columnTransaction = 9
	columnSeverity    = 11
	columnState       = 12
	columnMessage     = 13
	columnContext     = 18
	columnQuery       = 19
	columnApplication = 22
	minColumns        = 26
)

// rowStartPattern matches the first column. The other time in a row has no fraction.
var rowStartPattern = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} [\w+-]+,`)

// csvParser assembles rows from lines. Unlike encoding/csv, it can wait for the rest of a row, and keeps carriage returns.
type csvParser struct {
	row    []string
	value  []byte
	quoted bool // the next line continues value
}

// feed returns the row that the line completes, if any. A power cut or a full disk can tear a row, and the next row then starts in the
// middle of a line. Only such damage makes the parser search for a start, so no value in an intact file is taken for a row.
func (p *csvParser) feed(line string) []string {
	if row, valid := p.scan(line); valid {
		return row
	}
	const maxCandidates = 10
	for _, start := range rowStartPattern.FindAllStringIndex(line, maxCandidates) {
		*p = csvParser{}
		if row, valid := p.scan(line[start[0]:]); valid {
			return row
		}
	}
	*p = csvParser{}
	return nil
}

func (p *csvParser) scan(line string) (row []string, valid bool) {
	for more := true; more; {
		if !p.quoted {
			line, p.quoted = strings.CutPrefix(line, `"`)
		}
		wasQuoted := p.quoted
		line = p.scanQuoted(line)
		if p.quoted {
			return nil, len(p.row) > 0
		}
		var bare string
		bare, line, more = strings.Cut(line, ",")
		if wasQuoted && bare != "" || !fitsColumn(bare, len(p.row)) {
			return nil, false
		}
		p.row = append(p.row, strings.ToValidUTF8(string(p.value)+bare, "\uFFFD"))
		p.value = nil
	}
	row, p.row = p.row, nil
	return row, len(row) >= minColumns
}

// scanQuoted reads up to the end of an open value, and returns the rest of the line.
func (p *csvParser) scanQuoted(line string) string {
	for p.quoted {
		text, rest, found := strings.Cut(line, `"`)
		p.value = append(p.value, text...)
		if !found {
			p.value = append(p.value, '\n')
			return ""
		}
		line, p.quoted = strings.CutPrefix(rest, `"`)
		if p.quoted {
			p.value = append(p.value, '"')
		}
	}
	return line
}

// fitsColumn reports whether unquoted text may stand in a column: only the first one looks like the start of a row.
func fitsColumn(bare string, column int) bool {
	start := ""
	if len(bare) > len(timeLayout) {
		start = rowStartPattern.FindString(bare + ",")
	}
	if column == columnTime {
		return start == bare+","
	}
	return start == "" && !strings.Contains(bare, `"`)
}
