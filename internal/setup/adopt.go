package setup

import (
	"context"
	"slices"

	"pgha/internal/node/install"
)

// adoptedServer inspects the server of init --adopt, and reports each change in its behavior once.
type adoptedServer struct {
	setup    *Setup
	dir      string // empty if nothing is adopted
	to       install.Destination
	reported []string
}

// preview reports the changes before the operator is asked and any service is stopped. It returns no plan if the server is running or
// its programs are not installed.
func (a *adoptedServer) preview(ctx context.Context) (*install.Adoption, error) {
	if a.dir == "" {
		return nil, nil
	}
	info, err := install.PrecheckAdoptable(a.dir)
	if err != nil {
		return nil, err
	}
	switch pg, err := a.setup.sys.choosePostgres(info.Major); {
	case err != nil:
		a.report(append(a.to.Notes(a.dir), "this list is incomplete: "+err.Error()))
		return nil, nil
	case info.Running:
		a.setup.Progress("inspecting the running server in %s", a.dir)
		notes, err := install.PreviewAdoption(ctx, pg.BinDir, a.dir, a.to)
		a.report(notes)
		return nil, err
	default:
		return a.plan(ctx, pg.BinDir)
	}
}

// plan inspects the stopped server.
func (a *adoptedServer) plan(ctx context.Context, binDir string) (*install.Adoption, error) {
	if a.dir == "" {
		return nil, nil
	}
	a.setup.Progress("inspecting the database in %s", a.dir)
	adoption, err := install.PlanAdoption(ctx, binDir, a.dir)
	if err != nil {
		return nil, err
	}
	a.report(adoption.Notes(a.to))
	return adoption, nil
}

func (a *adoptedServer) report(notes []string) {
	for _, note := range notes {
		if !slices.Contains(a.reported, note) {
			a.setup.Progress("note: %s", note)
			a.reported = append(a.reported, note)
		}
	}
}
