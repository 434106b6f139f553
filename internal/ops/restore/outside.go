package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

// A database may have parts outside of its directory: table spaces, and its WAL. Another
// state of it gets places of its own for them, inside of where they are. Nothing is moved
// there of the former data, whose links lead to it as before: so that the two directories
// can change places at once, and back.

const (
	// ownPlace begins the name of such a place, and inMaking that of one that is not whole.
	ownPlace = "pgha."
	inMaking = ownPlace + "making-"
	// unseen begins a name that PostgreSQL's programs and pgBackRest do not copy.
	unseen = "pgsql_tmp."
	// maxTarget is how long the name of a table space's place may be in a copy of the database.
	maxTarget = 99

	walDir = "pg_wal"
)

// part is a part of a database that lies elsewhere.
type part struct {
	link  string // below the data directory
	place string // where it leads
}

// partsOf lists them. A directory that is not there has none.
func partsOf(data string) (parts []part, err error) {
	links, err := filepath.Glob(filepath.Join(data, spacesDir, "*"))
	if err != nil {
		return nil, fmt.Errorf("look for table spaces: %w", err)
	}
	for _, link := range append(links, filepath.Join(data, walDir)) {
		place, err := os.Readlink(link)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.EINVAL):
			continue // it is no link
		case err != nil:
			return nil, fmt.Errorf("look for parts of the database: %w", err)
		case !filepath.IsAbs(place):
			place = filepath.Join(filepath.Dir(link), place)
		}
		parts = append(parts, part{strings.TrimPrefix(link, data+"/"), filepath.Clean(place)})
	}
	return parts, nil
}

func (p part) isSpace() bool { return strings.HasPrefix(p.link, spacesDir) }

// home is the directory in which a part and its other states have their places.
func (p part) home() string {
	if strings.HasPrefix(strings.TrimPrefix(filepath.Base(p.place), unseen), ownPlace) {
		return filepath.Dir(p.place)
	}
	return p.place
}

// making is where another state of a part is made, and kept is where it stays.
func (p part) making() string { return filepath.Join(p.home(), inMaking+filepath.Base(p.link)) }

func (p part) kept(id string) string {
	stamp, _, _ := strings.Cut(id, ".")
	return filepath.Join(p.home(), ownPlace+stamp+"-"+filepath.Base(p.link))
}

// parts are those that a database has now, or has in a backup. One whose directory is gone
// cannot be put anywhere.
func (c candidate) parts(ctx context.Context, e Engine, data string) ([]part, error) {
	parts, err := partsOf(data)
	if err != nil {
		return nil, err
	}
	spaces, err := e.Spaces(ctx, c.Repo, c.Label)
	if err != nil {
		return nil, err
	}
	var out []part
	for _, p := range parts {
		if p.link == walDir {
			out = append(out, p)
		}
	}
	for _, s := range spaces {
		p := part{filepath.Join(spacesDir, s.ID), s.Place}
		if i := slices.IndexFunc(parts, func(there part) bool { return there.link == p.link }); i >= 0 {
			p = parts[i]
		}
		if st, err := os.Stat(p.home()); err != nil || !st.IsDir() {
			return nil, cluster.Refusal(cluster.CodeConflict, "the table space in %s has no directory any more: make it with install -d -o postgres -g postgres -m 700 %s, and repeat", p.home(), p.home())
		}
		out = append(out, p)
	}
	return out, nil
}

// decideApart refuses a second copy whose parts nobody could copy again.
func decideApart(parts []part) error {
	for _, p := range parts {
		if p.isSpace() && len(p.kept(idFormat)) > maxTarget {
			return cluster.Refusal(cluster.CodeConflict, "the name of the table space's directory %s is too long for another one in it: repeat with --discard, which overwrites the present data", p.home())
		}
	}
	return nil
}

// putIn has a part restored into a directory.
func (p part) putIn(from *pgbackrest.Restore, dir string) {
	if p.link == walDir {
		from.WAL = dir
		return
	}
	if from.Places == nil {
		from.Places = map[string]string{}
	}
	from.Places[filepath.Base(p.link)] = dir
}

// keepParts gives the parts of what was made places of their own, before it takes the place of
// the data. It can be repeated.
func keepParts(made, id string) error {
	return moveParts(made, func(p part) string {
		if strings.HasPrefix(filepath.Base(p.place), inMaking) {
			return p.kept(id)
		}
		return p.place
	})
}

// hideParts is for data that gives way to an earlier state: a part of it inside of that one's
// would be copied to each replica as well.
func hideParts(data, next string) error {
	earlier, err := partsOf(next)
	if err != nil {
		return err
	}
	return moveParts(data, func(p part) string {
		dir, name := filepath.Split(p.place)
		if !slices.ContainsFunc(earlier, func(e part) bool { return e.place == filepath.Clean(dir) }) {
			return p.place
		}
		return filepath.Join(dir, unseen+strings.TrimPrefix(name, unseen))
	})
}

// moveParts renames the places of a database's parts, and has its links follow.
func moveParts(data string, to func(part) string) error {
	parts, err := partsOf(data)
	if err != nil || len(parts) == 0 {
		return err
	}
	owner, err := fsx.OwnerOf(data)
	if err != nil {
		return err
	}
	for _, p := range parts {
		place := to(p)
		if place == p.place {
			continue
		}
		if _, err := os.Lstat(p.place); err == nil { // else it was cut off after that
			if err := moveWith(owner.Rename, p.place, place); err != nil {
				return err
			}
		}
		link, next := filepath.Join(data, p.link), data+".link"
		if err := fsx.Remove(next); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("lead to a part of the database: %w", err)
		}
		if err := errors.Join(owner.Symlink(place, next), fsx.Rename(next, link), fsx.SyncDir(filepath.Dir(link))); err != nil {
			return fmt.Errorf("lead to a part of the database: %w", err)
		}
	}
	return nil
}

// ofWAL are the names in the directory of a database's WAL.
var ofWAL = regexp.MustCompile(`^([0-9A-F]{24}.*|[0-9A-F]{8}\.history|archive_status|summaries|xlogtemp\.\d+)$`)

// discardParts removes what data that was moved aside has elsewhere. Other states have their
// places inside of it, and an operator may keep anything there: only what is PostgreSQL's goes.
func discardParts(former, living string) error {
	parts, err := partsOf(former)
	if err != nil || len(parts) == 0 {
		return err
	}
	owner, err := fsx.OwnerOf(former)
	if err != nil {
		return err
	}
	used, err := partsOf(living)
	if err != nil {
		return err
	}
	for _, p := range parts {
		switch {
		case slices.ContainsFunc(used, func(u part) bool { return u.place == p.place }):
			continue // the node was copied anew since
		case p.home() != p.place:
			if err := owner.RemoveAll(p.place); err != nil {
				return fmt.Errorf("remove a part of a database: %w", err)
			}
			continue
		}
		inside, err := os.ReadDir(p.place)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove a part of a database: %w", err)
		}
		for _, e := range inside {
			if p.isSpace() && !strings.HasPrefix(e.Name(), "PG_") || !p.isSpace() && !ofWAL.MatchString(e.Name()) {
				continue
			}
			if err := owner.RemoveAll(filepath.Join(p.place, e.Name())); err != nil {
				return fmt.Errorf("remove a part of a database: %w", err)
			}
		}
	}
	return nil
}

// isWhole says whether data that was moved aside is still there, with all its parts.
func isWhole(data string) (bool, error) {
	info, err := patroni.InspectDataDir(data)
	if err != nil || info.State != patroni.DataDirValid {
		return false, err
	}
	parts, err := partsOf(data)
	for _, p := range parts {
		inside := "*"
		if p.isSpace() {
			inside = "PG_*"
		}
		if there, err := filepath.Glob(filepath.Join(p.place, inside)); err != nil || len(there) == 0 {
			return false, nil
		}
	}
	return err == nil, err
}

// parts are those of the first backup whose manifest can be read.
func (p recoveryPlan) parts(ctx context.Context, data string) (parts []part, err error) {
	for _, c := range p.candidates {
		if parts, err = c.parts(ctx, p.engine, data); !errors.As(err, new(*pgbackrest.Error)) {
			break
		}
	}
	return parts, err
}

// reachApart finds the way to a target, if there is room for it and the present data.
func (r *Restores) reachApart(ctx context.Context, t target) (recoveryPlan, error) {
	plan, err := r.find(ctx, t)
	if err != nil {
		return plan, err
	}
	data := filepath.Clean(r.n.Config.Postgres.DataDir)
	parts, err := plan.parts(ctx, data)
	if err == nil {
		err = decideApart(parts)
	}
	if err != nil {
		return plan, err
	}
	rooms, err := roomsFor(data, plan.first().Size)
	if err != nil {
		return plan, err
	}
	return plan, decideRooms(rooms)
}

// room is what another state needs on a disk.
type room struct{ need, free int64 }

// roomsFor says how much room a second copy of a database takes on each disk, as its table
// spaces are on others now.
func roomsFor(data string, size int64) (map[string]*room, error) {
	parent := filepath.Dir(data)
	rooms, disks := map[string]*room{}, map[uint64]*room{}
	on := func(dir string) (*room, error) {
		var st unix.Stat_t
		if err := unix.Stat(dir, &st); err != nil {
			return nil, fmt.Errorf("look for room in %s: %w", dir, err)
		}
		if disks[st.Dev] == nil {
			free, _, err := host.DiskFree(dir)
			if err != nil {
				return nil, err
			}
			disks[st.Dev] = &room{free: int64(free)}
			rooms[dir] = disks[st.Dev]
		}
		return disks[st.Dev], nil
	}
	own, err := on(parent)
	if err != nil {
		return nil, err
	}
	own.need = size
	parts, err := partsOf(data)
	if err != nil {
		return nil, err
	}
	for _, p := range parts {
		if p.link == walDir {
			continue
		}
		disk, err := on(p.place)
		if err != nil {
			return nil, err
		}
		size, err := pgtool.DirSize(p.place, ownPlace, unseen)
		if err != nil {
			return nil, err
		}
		own.need -= size
		disk.need += size
	}
	return rooms, nil
}

// decideRooms refuses a second copy for which one of the disks has no room.
func decideRooms(rooms map[string]*room) error {
	for dir, r := range rooms {
		if err := decideRoom(r.free, max(r.need, 0)); err != nil {
			return cluster.Refusal(cluster.CodeConflict, "%s (%s); or repeat with --discard, which overwrites the present data", err, dir)
		}
	}
	return nil
}
