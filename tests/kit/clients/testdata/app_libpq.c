/* An application with one connection of libpq, which it replaces after an error. */
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <postgresql/libpq-fe.h>

static char url[4096];
static const char *process;
static PGconn *connection;

/* Returns NULL after an error. */
static PGresult *query(const char *sql, int count, const char *const *values)
{
	if (connection == NULL)
		connection = PQconnectdb(url);
	if (PQstatus(connection) == CONNECTION_OK) {
		PGresult *result = PQexecParams(connection, sql, count, NULL, values, NULL, NULL, 0);
		if (PQresultStatus(result) == PGRES_COMMAND_OK || PQresultStatus(result) == PGRES_TUPLES_OK)
			return result;
		PQclear(result);
	}
	printf("error %s", PQerrorMessage(connection));
	PQfinish(connection);
	connection = NULL;
	return NULL;
}

static bool execute(const char *sql, int count, const char *const *values)
{
	PGresult *result = query(sql, count, values);
	bool succeeded = result != NULL;
	PQclear(result);
	return succeeded;
}

static bool copy_sample(void)
{
	PGresult *sample = query("SELECT span, day, moment FROM client_samples WHERE id = 1", 0, NULL);
	if (sample == NULL)
		return false;
	const char *values[] = {process, PQgetvalue(sample, 0, 0), PQgetvalue(sample, 0, 1), PQgetvalue(sample, 0, 2)};
	bool succeeded = execute("INSERT INTO client_samples (process, span, day, moment) VALUES ($1, $2, $3, $4)", 4, values);
	PQclear(sample);
	return succeeded;
}

static bool write_row(int number)
{
	char text[16];
	snprintf(text, sizeof text, "%d", number);
	const char *values[] = {process, text};
	return execute("INSERT INTO client_writes (process, number) VALUES ($1, $2)", 2, values);
}

static bool write_in_transaction(int number)
{
	const char *values[] = {"1"};
	return execute("BEGIN", 0, NULL) &&
		execute("SELECT day FROM client_samples WHERE id = $1", 1, values) &&
		write_row(number) &&
		execute("COMMIT", 0, NULL);
}

static void pause_request(const char *name)
{
	printf("started %s\n", name);
	while (access("resume", F_OK) != 0)
		usleep(250000);
}

static bool send_load(const char *sql)
{
	static char line[65536];
	memset(line, 'x', sizeof line - 1);
	line[sizeof line - 1] = '\n';
	if (PQresultStatus(PQexec(connection, sql)) != PGRES_COPY_IN)
		return false;
	for (int i = 0; i < 512; i++)
		if (PQputCopyData(connection, line, sizeof line) != 1)
			return false;
	return PQputCopyEnd(connection, NULL) == 1 && PQresultStatus(PQgetResult(connection)) == PGRES_COMMAND_OK;
}

static bool read_with_pause(const char *name, const char *sql)
{
	char declare[512];
	snprintf(declare, sizeof declare, "DECLARE paused CURSOR FOR %s", sql);
	if (!execute("BEGIN", 0, NULL) || !execute(declare, 0, NULL) || !execute("FETCH 1 FROM paused", 0, NULL))
		return false;
	pause_request(name);
	return PQntuples(query("FETCH ALL FROM paused", 0, NULL)) == 999 && execute("COMMIT", 0, NULL);
}

static bool handle(const char *name, const char *kind, const char *sql)
{
	if (strcmp(kind, "cursor") == 0)
		return read_with_pause(name, sql);
	if (!execute("SELECT 1", 0, NULL))
		return false;
	if (strcmp(kind, "idle") == 0)
		pause_request(name);
	else
		printf("started %s\n", name);
	return strcmp(kind, "send") == 0 ? send_load(sql) : execute(sql, 0, NULL);
}

/* Each request has a process of its own, whose exit frees its results. */
static int serve(void)
{
	char name[32], kind[32], sql[256];
	while (scanf("%31s %31s %255[^\n]", name, kind, sql) == 3) {
		if (fork() != 0)
			continue;
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		printf("%s %s\n", handle(name, kind, sql) ? "done" : "failed", name);
		PQfinish(connection);
		_exit(0);
	}
	return 0;
}

int main(void)
{
	FILE *file = fopen("url", "r");
	if (file == NULL || fgets(url, sizeof url, file) == NULL) {
		perror("read the URL");
		return 1;
	}
	fclose(file);
	url[strcspn(url, "\n")] = '\0';
	process = getenv("PROCESS");

	setlinebuf(stdout);
	puts("ready");
	char mode[16];
	if (fgets(mode, sizeof mode, stdin) != NULL && strcmp(mode, "serve\n") == 0)
		return serve();
	while (!copy_sample())
		usleep(250000);
	for (int number = 1;; number++) {
		if (number % 2 ? write_row(number) : write_in_transaction(number))
			printf("ack %d\n", number);
		usleep(250000);
	}
}
