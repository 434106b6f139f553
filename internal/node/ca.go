package node

import (
	"fmt"

	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

// CAFlag is how the present phase is asked for again.
func CAFlag(p cluster.CAPhase) string {
	switch p {
	case cluster.CASign:
		return " --sign"
	case cluster.CADone:
		return " --finish"
	}
	return ""
}

// CANext is what an operator does after a phase; "" for nothing.
func CANext(p cluster.CAPhase) string {
	switch p {
	case cluster.CATrust:
		return "give every client that checks the server the file that pgha cert ca prints now (it holds both), then run pgha rotate ca --sign"
	case cluster.CASign:
		return "when all clients have got on with the new certificates, run pgha rotate ca --finish; until then pgha rotate ca --back undoes the change"
	}
	return ""
}

// CAText describes a state.
func CAText(s *cluster.CAState) string {
	prints := []string{}
	for _, c := range s.Certs {
		f, _ := pki.Fingerprint(c) // it was parsed
		prints = append(prints, f)
	}
	if len(prints) == 1 {
		return "the CA " + prints[0] + " signs and is trusted alone"
	}
	return fmt.Sprintf("the CA %s signs, and %s is trusted beside it", prints[0], prints[1])
}
