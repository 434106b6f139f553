/* Adds the seconds in OFFSET_FILE to each reading of the wall clock through the C library. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static int (*libc_clock_gettime)(clockid_t, struct timespec *);
static const volatile int64_t *offset_seconds;

/* A shared mapping shows a step to all processes at once. A process with the machine's time would falsify the test. */
__attribute__((constructor)) static void map_offset(void)
{
	if (offset_seconds != NULL)
		return;
	int file = open(OFFSET_FILE, O_RDONLY | O_CLOEXEC);
	void *mapping = mmap(NULL, sizeof(int64_t), PROT_READ, MAP_SHARED, file, 0);
	if (mapping == MAP_FAILED) {
		perror("map " OFFSET_FILE);
		abort();
	}
	close(file);
	libc_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
	offset_seconds = mapping;
}

int clock_gettime(clockid_t id, struct timespec *now)
{
	map_offset(); /* another library's constructor may run first */
	if (libc_clock_gettime(id, now) != 0)
		return -1;
	if (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE)
		now->tv_sec += *offset_seconds;
	return 0;
}

static struct timespec wall_clock(void)
{
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	return now;
}

int gettimeofday(struct timeval *result, void *zone)
{
	struct timespec now = wall_clock();
	TIMESPEC_TO_TIMEVAL(result, &now);
	return 0;
}

time_t time(time_t *result)
{
	time_t seconds = wall_clock().tv_sec;
	if (result != NULL)
		*result = seconds;
	return seconds;
}
