package main

import (
	"context"
	"errors"

	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
	"pgha/internal/pg/sqladmin"
	"pgha/internal/ui/web"
)

// listWebDatabases returns the applications' databases for the web page, with the connection strings of pgha db url.
func listWebDatabases(ctx context.Context) ([]web.Database, error) {
	databases, err := localClient().Databases(ctx)
	if err != nil {
		return nil, err
	}
	users, usersErr := localClient().Users(ctx)
	facts, factsErr := fetchClusterFacts(ctx)
	if err := errors.Join(usersErr, factsErr); err != nil {
		return nil, err
	}
	return describeWebDatabases(databases, users, facts)
}

func describeWebDatabases(databases []sqladmin.Database, users []sqladmin.User, facts clusterFacts) (out []web.Database, err error) {
	for _, d := range databases {
		if d.Name == "postgres" { // it holds pgha's own objects
			continue
		}
		described := web.Database{Name: d.Name, Owner: d.Owner, Size: config.FormatBytes(uint64(d.Bytes))}
		user, loginErr := findLogin([]sqladmin.Database{d}, users, d.Name, "")
		switch {
		case d.Invalid:
			described.Problem = "Its deletion was interrupted, and its data is lost. To finish, run:"
			described.Command = "pgha db drop " + remedy.Quote(d.Name)
		case loginErr != nil:
			described.Problem = "Its owner is no application's user. For another user, run:"
			described.Command = "pgha db url --user USER " + remedy.Quote(d.Name)
		default:
			described.URL, err = formatWebURL(login{user: user.Name, database: d.Name, readOnly: user.ReadOnly}, facts)
			if err != nil {
				return nil, err
			}
		}
		out = append(out, described)
	}
	return out, nil
}

func formatWebURL(l login, facts clusterFacts) (string, error) {
	target, err := l.target(facts)
	if err != nil {
		return "", err
	}
	urls, err := target.URLs()
	return urls.Libpq, err
}
