// Package schemacheck finds faults in an application's schema: keys that run out, invalid indexes, and tables that need maintenance.
//
// Each function takes a superuser's session on the primary, whose search path is pg_catalog. It changes no data, locks no table of
// the application and runs none of its code. Names in the results are qualified and quoted for SQL, and converted by [UseUTF8].
package schemacheck
