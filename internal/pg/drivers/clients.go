package drivers

import "time"

// Client is a driver or framework. clients.tmpl has a template with its name.
type Client struct {
	Name  string // the value of --client
	Title string
	Form  string // what the configuration is; "" for a URL
	// OneAddress is set if the driver cannot pass a silent host in a list.
	OneAddress bool
	Limit      limit
	// Unprepared turns prepared statements off for a PgBouncer that does not track them. Pooled is the main setting that every version
	// needs: Rails and psycopg 3 evict statements with DEALLOCATE, which no version supports.
	Unprepared, Pooled string
	// SetsIntervalStyle is set if the client changes IntervalStyle once per connection and misreads every other style.
	SetsIntervalStyle bool
	// ListNote is a condition under which the client can use a list of hosts.
	ListNote string
	Password string // where the password goes, if not into PGPASSWORD
	Untested bool
}

// limit is the option that bounds the wait for a silent host.
type limit struct {
	option string
	// longestStatement is set if the option cannot tell a silent host from a long statement.
	longestStatement func(Timers) time.Duration
}

var (
	libpqUserTimeout  = limit{option: "tcp_user_timeout"}
	socketUserTimeout = limit{option: "TCP_USER_TIMEOUT"}
	socketTimeout     = limit{option: "socketTimeout", longestStatement: Timers.JavaReply}
)

// Clients lists the supported clients.
var Clients = []Client{
	{Name: "libpq", Title: "psql, and others with libpq 13 or newer", Limit: libpqUserTimeout},
	{Name: "psycopg2", Title: "psycopg2", Form: "the same URL", Limit: libpqUserTimeout},
	{Name: "psycopg3", Title: "psycopg 3", Form: "Python code", Limit: libpqUserTimeout, Pooled: "prepare_threshold=None"},
	{
		Name: "asyncpg", Title: "asyncpg", Form: "Python code", OneAddress: true, Limit: socketUserTimeout,
		Unprepared: "statement_cache_size=0",
	},
	{Name: "sqlalchemy", Title: "SQLAlchemy with psycopg2", Form: "Python code", Limit: libpqUserTimeout},
	{
		Name: "django", Title: "Django", Form: "a part of settings.py", Limit: libpqUserTimeout, Pooled: "DISABLE_SERVER_SIDE_CURSORS",
		ListNote: "psycopg2, or psycopg 3.1.13 or newer",
	},
	{
		Name: "rails", Title: "Rails", Form: "a part of database.yml", Limit: libpqUserTimeout,
		Pooled: "prepared_statements: false", SetsIntervalStyle: true,
	},
	{Name: "jdbc", Title: "JDBC", Limit: socketTimeout, Unprepared: "prepareThreshold=0", Password: "the property password"},
	{
		Name: "hikari", Title: "JDBC with HikariCP", Form: "a properties file", Limit: socketTimeout,
		Unprepared: "prepareThreshold=0", Password: "the property password",
	},
	{
		Name: "node-postgres", Title: "node-postgres", Form: "JavaScript code", OneAddress: true,
		Limit: limit{option: "setTimeout", longestStatement: Timers.Reply},
	},
	{Name: "pgx", Title: "pgx (Go)", Form: "Go code", Limit: socketUserTimeout, Unprepared: "default_query_exec_mode=exec"},
	{
		Name: "npgsql", Title: "Npgsql (.NET)", Form: "a connection string", Untested: true,
		Limit: limit{option: "Command Timeout", longestStatement: Timers.Reply}, Pooled: "No Reset On Close=true",
	},
	{
		Name: "prisma", Title: "Prisma 6 or older", OneAddress: true, Untested: true, Password: "the URL, in place of PASSWORD",
		Limit: limit{option: "socket_timeout", longestStatement: Timers.Reply}, Pooled: "pgbouncer=true",
	},
}
