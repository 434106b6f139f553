package drivers

// Client is a driver or framework. clients.tmpl has a template with its name.
type Client struct {
	Name  string // the value of --client
	Title string
	Form  string // what the configuration is; "" for a URL
	// OneAddress is set if the driver cannot pass a silent host in a list.
	OneAddress bool
	// UserTimeoutOption sets TCP_USER_TIMEOUT. A driver without it needs a sysctl, or else its ReplyOption, which limits each reply.
	UserTimeoutOption, ReplyOption string
	// HostKeepAlive is set if the driver takes the times of its keepalives from the sysctls.
	HostKeepAlive bool
	// Unprepared turns prepared statements off for a PgBouncer that does not track them. Pooled is the main setting that every version
	// needs: Rails and psycopg 3 evict statements with DEALLOCATE, which no version supports.
	Unprepared, Pooled string
	// SetsIntervalStyle is set if the client changes IntervalStyle once per connection and misreads every other style.
	SetsIntervalStyle bool
	// TimesWholeList is set if the connection timeout covers all hosts, so that only TCP_USER_TIMEOUT gets the driver past a silent one.
	TimesWholeList bool
	// ListNote is a condition under which the client can use a list of hosts.
	ListNote string
	Password string // where the password goes, if not into PGPASSWORD
	Untested bool
	// UnknownDriver is set if the configuration must suit any driver. It has separate fields, and avoids the pooler if it can.
	UnknownDriver bool
	// Note applies to each configuration, and CANote to those with pgha's CA.
	Note, CANote string
}

const libpqOption, socketOption = "tcp_user_timeout", "TCP_USER_TIMEOUT"

// Clients lists the supported clients.
var Clients = []Client{
	{Name: "libpq", Title: "clients with libpq 13 or newer", UserTimeoutOption: libpqOption},
	{Name: "psycopg2", Title: "psycopg2", Form: "the same URL", UserTimeoutOption: libpqOption},
	{Name: "psycopg3", Title: "psycopg 3", Form: "Python code", UserTimeoutOption: libpqOption, Pooled: "prepare_threshold=None"},
	{
		Name: "asyncpg", Title: "asyncpg", Form: "Python code", OneAddress: true, UserTimeoutOption: socketOption,
		Unprepared: "statement_cache_size=0",
	},
	{Name: "sqlalchemy", Title: "SQLAlchemy with psycopg2", Form: "Python code", UserTimeoutOption: libpqOption},
	{
		Name: "django", Title: "Django", Form: "a part of settings.py", UserTimeoutOption: libpqOption,
		Pooled: "DISABLE_SERVER_SIDE_CURSORS", ListNote: "psycopg2, or psycopg 3.1.13 or newer",
	},
	{
		Name: "rails", Title: "Rails", Form: "a part of database.yml", UserTimeoutOption: libpqOption,
		Pooled: "prepared_statements: false", SetsIntervalStyle: true, TimesWholeList: true,
	},
	{
		Name: "jdbc", Title: "JDBC", ReplyOption: "socketTimeout", HostKeepAlive: true,
		Unprepared: "prepareThreshold=0", Password: "the property password",
	},
	{
		Name: "hikari", Title: "JDBC with HikariCP", Form: "a properties file", ReplyOption: "socketTimeout", HostKeepAlive: true,
		Unprepared: "prepareThreshold=0", Password: "the property password",
	},
	{
		Name: "node-postgres", Title: "node-postgres", Form: "JavaScript code", OneAddress: true,
		ReplyOption: "setTimeout",
	},
	{Name: "pgx", Title: "pgx (Go)", Form: "Go code", UserTimeoutOption: socketOption, Unprepared: "default_query_exec_mode=exec"},
	{
		Name: "go-pq", Title: "lib/pq (Go)", Form: "Go code around a URL", OneAddress: true, UserTimeoutOption: socketOption,
		Pooled: "binary_parameters=yes",
		Note:   "A packaged application, such as Miniflux, takes only the URL. It then needs the sysctls of --client installer.",
	},
	{
		Name: "npgsql", Title: "Npgsql (.NET)", Form: "a connection string", Untested: true,
		ReplyOption: "Command Timeout", Pooled: "No Reset On Close=true",
		Note: "Timeout also limits the wait for a free connection of the pool. Raise it if requests can queue for longer.",
	},
	{
		Name: "prisma", Title: "Prisma's native engine", OneAddress: true, Untested: true, Password: "the URL, in place of PASSWORD",
		ReplyOption: "socket_timeout", Pooled: "pgbouncer=true",
		Note: "This URL is for Prisma's native engine: the client of Prisma 6 or older, and the migrations of Prisma 7. " +
			"It fails with @prisma/adapter-pg. For that adapter, pass the pool of " +
			"--client node-postgres to new PrismaPg(pool). Prefer the adapter: the URL cannot set keepalives, so without " +
			"--reply-timeout a running statement can wait for a failed host for over two hours.",
		CANote: "Prisma looks for sslcert in the directory of schema.prisma, and reads only its first certificate. Before a " +
			"rotation of the CA, change to the adapter, which accepts the file with both CAs.",
	},
	{
		Name: "installer", Title: "a packaged application", Form: "separate fields, and a short URL", UnknownDriver: true,
		OneAddress: true, HostKeepAlive: true, Password: "its own field, or into the variable PGPASSWORD",
		CANote: "If no field takes that file, put its full path into the application's environment variable PGSSLROOTCERT " +
			"(pgha help applications).",
	},
}
