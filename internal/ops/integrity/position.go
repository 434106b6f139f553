package integrity

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/node"
)

// position is how far this node's scheduled scan has come without a finding. Its loss only makes the scan begin again.
type position struct {
	Pass    string    `json:"pass"` // see [decidePass]
	Nodes   []string  `json:"nodes"`
	Started time.Time `json:"started"`
	After   string    `json:"after"` // the last verified file
}

// readPosition returns the zero value if there is no readable position.
func readPosition(n *node.Node) (p position) {
	if fsx.ReadJSON(n.Paths.Verification(), &p) != nil {
		return position{}
	}
	return p
}

func (p position) save(n *node.Node) {
	if err := fsx.WriteJSON(n.Paths.Verification(), p, 0o600); err != nil {
		n.Log.Warn("cannot save the position of the verification", "err", err)
	}
}

// decidePass names a pass over the data, or returns "" if it must not be resumed. The name outlasts restarts and changes of the primary.
// It changes with the files of any participant, because each scan compares all of them, and when a verification has finished.
func decidePass(w node.World, participants []*participant) string {
	var parts []string
	for _, p := range participants {
		if p.before.IsDamaged() || p.server.FilesCreated == 0 { // damage ends only if all files were read since it became known
			return ""
		}
		parts = append(parts, fmt.Sprintf("%s %s %d %t %d",
			p.member.Name, copyID(w, p.member), p.server.FilesCreated, p.server.Checksums, p.before.Verified.UnixMicro()))
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}

// lacksNode reports whether the position belongs to an unfinished pass, of which a node cannot take part in v.
func (p position) lacksNode(v *verification) bool {
	isUnfinished := strings.Contains(p.Pass, decidePass(v.n.World(), v.participants[:1]))
	return v.pass != "" && isUnfinished && slices.ContainsFunc(p.Nodes, func(name string) bool { return v.excluded[name] != "" })
}
