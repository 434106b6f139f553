package node

import (
	"fmt"

	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

// CAFlag returns the flag of "pgha rotate ca" that repeats phase p.
func CAFlag(p cluster.CAPhase) string {
	switch p {
	case cluster.CASign:
		return " --sign"
	case cluster.CADone:
		return " --finish"
	}
	return ""
}

// CANextStep returns the operator's next step after phase p, or "".
func CANextStep(p cluster.CAPhase) string {
	switch p {
	case cluster.CATrust:
		return "give the output of pgha cert ca (it contains both CAs) to every client that verifies the server, " +
			"then run pgha rotate ca --sign"
	case cluster.CASign:
		return "when all clients work with the new certificates, run pgha rotate ca --finish; " +
			"until then pgha rotate ca --back undoes the change"
	}
	return ""
}

// DescribeCA describes which CA signs and which CAs are trusted.
func DescribeCA(s *cluster.CAState) string {
	fingerprints := []string{}
	for _, c := range s.Certs {
		f, _ := pki.Fingerprint(c) // already parsed successfully
		fingerprints = append(fingerprints, f)
	}
	if len(fingerprints) == 1 {
		return "the CA " + fingerprints[0] + " signs and is the only trusted CA"
	}
	return fmt.Sprintf("the CA %s signs, and %s is also trusted", fingerprints[0], fingerprints[1])
}
