package cluster

import (
	"strings"
	"time"
)

var weekdays = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}

// CanonicalDays returns a list such as "Sunday, Tues", "Mon-Fri" or "daily" in the form that is stored, such as "sun,tue". It keeps
// an item that it does not know, for the caller's parser to refuse.
func CanonicalDays(list string) string {
	var days []string
	for item := range strings.SplitSeq(list, ",") {
		days = append(days, expandDays(strings.TrimSpace(item))...)
	}
	return strings.Join(days, ",")
}

func expandDays(item string) []string {
	if strings.EqualFold(item, "daily") {
		return weekdays
	}
	from, to, isRange := strings.Cut(item, "-")
	if !isRange {
		to = from
	}
	first, last := findWeekday(from), findWeekday(to)
	if first < 0 || last < 0 || isRange && first == last { // sun-sun could be one day or seven
		return []string{item}
	}
	days := []string{weekdays[first]}
	for day := first; day != last; {
		day = (day + 1) % len(weekdays)
		days = append(days, weekdays[day])
	}
	return days
}

// findWeekday returns the index of the day whose English name, or its plural, begins with at least three letters of word, or -1.
func findWeekday(word string) int {
	for i, short := range weekdays {
		plural := strings.ToLower(time.Weekday(i).String()) + "s"
		if len(word) >= len(short) && strings.HasPrefix(plural, strings.ToLower(word)) {
			return i
		}
	}
	return -1
}
