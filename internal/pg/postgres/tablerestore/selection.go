package tablerestore

import (
	"slices"
)

// selection says what to do with the entries of a pg_dump archive in order to restore one table. A prerequisite is an object that the
// table needs, such as the type of a column. "Missing" means that the live database lacks an object.
type selection struct {
	create  []entry // the table's parts and missing prerequisites, in the archive's order
	links   []entry // foreign keys and the attachment to a parent table, which the live data may no longer allow
	leftOut []entry // missing objects that depend on the table, such as views; they are not restored
	blocked []entry // missing prerequisites that are tables or views; the operator must restore them first
}

// decideEntries selects the entries to restore. parts are the table, its partitions and their indexes, constraints and the like.
// With rowsOnly, only the column types are created. isMissing reports whether the live database lacks an object.
func decideEntries(all []entry, parts map[address]bool, rowsOnly bool, isMissing func(address) bool) selection {
	s := selector{
		parts: parts, rowsOnly: rowsOnly, isMissing: isMissing,
		byID: map[int]entry{}, isChosen: map[int]bool{}, isLeftOut: map[int]bool{},
	}
	for _, e := range all {
		s.byID[e.id] = e
	}
	// Choose first, because a prerequisite precedes the part that needs it in the archive.
	for _, e := range all {
		if parts[e.address] && !e.hasKind("FK CONSTRAINT") {
			s.choosePart(e)
		}
	}
	for _, e := range all {
		s.classify(e)
	}
	return s.result
}

// selector holds the arguments and the state of decideEntries.
type selector struct {
	parts     map[address]bool
	rowsOnly  bool
	isMissing func(address) bool

	// The keys are the IDs of entries.
	byID      map[int]entry
	isChosen  map[int]bool // a part or a prerequisite that is to be created
	isLeftOut map[int]bool

	result selection
}

// choosePart chooses a part of the table and its prerequisites. With rowsOnly, it chooses only what the columns need.
func (s *selector) choosePart(part entry) {
	s.isChosen[part.id] = !s.rowsOnly
	for _, id := range part.dependsOn {
		needed := s.byID[id]
		isForColumn := part.hasKind("TABLE") && needed.hasKind("TYPE", "DOMAIN", "COLLATION", "EXTENSION")
		if !s.rowsOnly || isForColumn {
			s.choosePrerequisite(needed)
		}
	}
}

// choosePrerequisite chooses e if it is missing, and then its own prerequisites.
func (s *selector) choosePrerequisite(e entry) {
	if !s.isOtherObject(e) || s.isChosen[e.id] || !s.isMissing(e.address) {
		return
	}
	s.isChosen[e.id] = true
	if isTableOrView := e.Catalog == pgClass && !e.hasKind("SEQUENCE"); isTableOrView {
		s.result.blocked = append(s.result.blocked, e)
		return
	}
	for _, id := range e.dependsOn {
		s.choosePrerequisite(s.byID[id])
	}
}

// classify adds e to the list of the result in which it belongs, if any. It must get the entries in the archive's order.
func (s *selector) classify(e entry) {
	dependsOnTable := slices.ContainsFunc(e.dependsOn, s.isPart)
	attachesToParent := dependsOnTable && e.hasKind("TABLE ATTACH", "INDEX ATTACH") && slices.ContainsFunc(e.dependsOn, s.isOtherTable)
	switch {
	case s.isChosen[e.id]:
		s.result.create = append(s.result.create, e)
	case s.isOtherObject(e):
		dependsOnLeftOut := slices.ContainsFunc(e.dependsOn, func(id int) bool { return s.isLeftOut[id] })
		if (dependsOnTable || dependsOnLeftOut) && s.isMissing(e.address) {
			s.isLeftOut[e.id] = true
			s.result.leftOut = append(s.result.leftOut, e)
		}
	case s.rowsOnly: // nothing else of the table's definition is restored
	case e.isAnnotation(): // the function annotations selects these
	case s.parts[e.address]: // the only parts that were not chosen are foreign keys
		s.result.links = append(s.result.links, e)
	case attachesToParent:
		if e.hasKind("TABLE ATTACH") { // PostgreSQL then attaches the indexes itself
			s.result.links = append(s.result.links, e)
		}
	case dependsOnTable: // a property of the table, such as row security or the attachment of one of its own partitions
		s.result.create = append(s.result.create, e)
	}
}

func (s *selector) isPart(id int) bool { return s.parts[s.byID[id].address] }

// isOtherObject reports whether e is an object of its own, unlike a grant or an attachment, and is no part of the table.
func (s *selector) isOtherObject(e entry) bool { return e.Catalog != 0 && !s.parts[e.address] }

func (s *selector) isOtherTable(id int) bool {
	e := s.byID[id]
	return e.Catalog == pgClass && e.hasKind("TABLE") && !s.isPart(id)
}

func (e entry) isAnnotation() bool { return e.hasKind("ACL", "COMMENT", "SECURITY LABEL") }

// annotations returns the grants, comments and security labels of the objects.
func annotations(all, objects []entry) (out []entry) {
	ids := map[int]bool{}
	for _, e := range objects {
		ids[e.id] = true
	}
	for _, e := range all {
		if e.isAnnotation() && len(e.dependsOn) > 0 && ids[e.dependsOn[0]] {
			out = append(out, e)
		}
	}
	return out
}
