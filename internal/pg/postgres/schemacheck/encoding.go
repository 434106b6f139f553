package schemacheck

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// UseUTF8 makes the rest of a session return names in UTF-8, so that they can be printed, if the server can convert its encoding.
func UseUTF8(ctx context.Context, conn *pgx.Conn) error {
	switch conn.PgConn().ParameterStatus("client_encoding") {
	case "UTF8", "SQL_ASCII", "MULE_INTERNAL":
		return nil
	}
	if _, err := conn.Exec(ctx, "SET client_encoding = UTF8"); err != nil {
		return fmt.Errorf("choose the encoding: %w", err)
	}
	return nil
}
