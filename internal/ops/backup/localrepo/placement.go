package localrepo

import (
	"slices"
	"time"

	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
)

// decideRepoNodes chooses the nodes that have a repository. It replaces only nodes that are not among dataNodes.
func decideRepoNodes(current [settings.LocalRepoCount]string, dataNodes []string) [settings.LocalRepoCount]string {
	if len(dataNodes) == 0 {
		return current // the members are not known yet
	}
	candidates := slices.DeleteFunc(slices.Clone(dataNodes), func(name string) bool { return slices.Contains(current[:], name) })
	slices.Sort(candidates)
	for i, name := range current {
		switch {
		case slices.Contains(dataNodes, name): // the node keeps its repository
		case len(candidates) > 0:
			current[i], candidates = candidates[0], candidates[1:]
		default:
			current[i] = ""
		}
	}
	return current
}

// DecidePlacement returns s with the node-local repositories on data nodes of the active site. After a site move, these lack the
// WAL of the other site's period, so the restorable period begins again. The other site's repositories stay readable.
func DecidePlacement(s settings.Stored, w node.World, now time.Time) settings.Stored {
	next := decideRepoNodes(s.Disks, node.MemberNames(w.DataNodesIn(w.Settings.ActiveSite())))
	siteHasMoved := next != s.Disks && slices.ContainsFunc(s.Disks[:], w.IsRemote)
	if siteHasMoved {
		s.RemoteDisks, s.Since = s.Disks, now.UTC().Truncate(time.Second)
	}
	s.Disks = next
	return s
}
