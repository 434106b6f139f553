package tablerestore

import (
	"slices"
)

// selection divides the entries of an archive. Each list keeps the archive's order.
type selection struct {
	create  []entry // the table's parts and missing prerequisites
	links   []entry // foreign keys and the attachment to a parent, which the live data may no longer allow
	leftOut []entry // missing objects that depend on the table
	blocked []entry // missing prerequisites that are tables or views
}

// decideEntries selects the entries to restore. parts are the table, its partitions and their indexes, constraints and the like.
// With rowsOnly, only the column types are created. missing reports whether the live database lacks an object.
func decideEntries(all []entry, parts map[address]bool, rowsOnly bool, missing func(address) bool) (s selection) {
	byID, chosen := map[int]entry{}, map[int]bool{}
	for _, e := range all {
		byID[e.id] = e
	}
	var require func(entry)
	require = func(e entry) {
		if e.Catalog == 0 || chosen[e.id] || parts[e.address] || !missing(e.address) {
			return
		}
		chosen[e.id] = true
		if e.Catalog == pgClass && !e.hasKind("SEQUENCE") {
			s.blocked = append(s.blocked, e)
			return
		}
		for _, id := range e.dependsOn {
			require(byID[id])
		}
	}
	for _, e := range all {
		if !parts[e.address] || e.hasKind("FK CONSTRAINT") {
			continue
		}
		chosen[e.id] = !rowsOnly
		for _, id := range e.dependsOn {
			if !rowsOnly || e.hasKind("TABLE") && byID[id].hasKind("TYPE", "DOMAIN", "COLLATION", "EXTENSION") {
				require(byID[id])
			}
		}
	}
	lost := map[int]bool{}
	isPart := func(id int) bool { return parts[byID[id].address] }
	isOtherTable := func(id int) bool { return byID[id].Catalog == pgClass && byID[id].hasKind("TABLE") && !isPart(id) }
	for _, e := range all {
		ofTable := slices.ContainsFunc(e.dependsOn, isPart)
		switch {
		case chosen[e.id]:
			s.create = append(s.create, e)
		case e.Catalog != 0 && !parts[e.address]:
			if (ofTable || slices.ContainsFunc(e.dependsOn, func(id int) bool { return lost[id] })) && missing(e.address) {
				lost[e.id] = true
				s.leftOut = append(s.leftOut, e)
			}
		case rowsOnly || e.isAnnotation():
		case parts[e.address]:
			s.links = append(s.links, e)
		case ofTable && e.hasKind("TABLE ATTACH", "INDEX ATTACH") && slices.ContainsFunc(e.dependsOn, isOtherTable):
			if e.hasKind("TABLE ATTACH") { // PostgreSQL then attaches the indexes
				s.links = append(s.links, e)
			}
		case ofTable:
			s.create = append(s.create, e)
		}
	}
	return s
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
