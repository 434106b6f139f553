/* An application with one connection of libpq, which it replaces after an error. */
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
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
	getchar();
	while (!copy_sample())
		usleep(250000);
	for (int number = 1;; number++) {
		if (number % 2 ? write_row(number) : write_in_transaction(number))
			printf("ack %d\n", number);
		usleep(250000);
	}
}
