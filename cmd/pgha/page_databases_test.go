package main

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/pg/sqladmin"
)

func TestDescribeWebDatabases(t *testing.T) {
	databases := []sqladmin.Database{
		{Name: "postgres", Owner: "postgres"}, {Name: "my shop", Owner: "shop"}, {Name: "it's", Owner: "postgres"},
		{Name: "gone", Owner: "shop", Invalid: true},
	}
	users := []sqladmin.User{{Name: "postgres", Own: true}, {Name: "shop"}}
	got, err := describeWebDatabases(databases, users, clusterFacts{status: api.Status{ReadWrite: []string{"10.0.0.11:5432"}}})
	if err != nil || len(got) != 3 {
		t.Fatal(got, err)
	}
	if !strings.HasPrefix(got[0].URL, "postgresql://shop@10.0.0.11:5432/my%20shop?sslmode=verify-full") {
		t.Errorf("the connection string is %q", got[0].URL)
	}
	if got[1].URL != "" || got[1].Command != `pgha db url --user USER 'it'\''s'` || got[2].Command != "pgha db drop gone" {
		t.Errorf("the databases without a connection string are %+v", got[1:])
	}
}
