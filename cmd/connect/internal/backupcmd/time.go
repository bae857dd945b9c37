package backupcmd

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// time.Parse accepts fractional seconds even though the layouts omit them.
var (
	clockLayouts = []string{"15:04:05", "15:04"}
	zoneLayouts  = []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " UTC", " GMT", " -0700 MST"}
	unixTime     = regexp.MustCompile(`^@?([0-9]{10})(?:\.([0-9]{1,9}))?$`)
)

// parseTime parses an absolute time. A date and a time zone are required, because members are restored by separate invocations
// that must agree. If either is missing, the error suggests a complete value.
func parseTime(text string, now time.Time) (time.Time, error) {
	text = strings.ToUpper(strings.TrimSpace(text))
	if m := unixTime.FindStringSubmatch(text); m != nil {
		seconds, _ := strconv.ParseInt(m[1], 10, 64)
		nanoseconds, _ := strconv.ParseInt((m[2] + "000000000")[:9], 10, 64)
		return checkYear(time.Unix(seconds, nanoseconds))
	}
	today := now.Format(time.DateOnly)
	for _, date := range []string{"2006-01-02T", "2006-01-02 "} {
		for _, clock := range clockLayouts {
			for _, zone := range zoneLayouts {
				if at, err := time.Parse(date+clock+zone, text); err == nil {
					return checkYear(at)
				}
				if at, err := time.Parse(date+clock+zone, today+" "+text); err == nil {
					return time.Time{}, fmt.Errorf("missing date: for today, use %s", at.Format(time.RFC3339Nano))
				}
			}
			for _, full := range []string{text, today + " " + text} {
				if at, err := time.ParseInLocation(date+clock, full, now.Location()); err == nil {
					return time.Time{}, fmt.Errorf("want a date and a time zone, so that all machines use the same time: "+
						"for the local time zone, use %s", at.Format(time.RFC3339Nano))
				}
			}
		}
	}
	return time.Time{}, fmt.Errorf("want a date, time and time zone, such as %s, or a Unix timestamp in seconds", now.Format(time.RFC3339))
}

// checkYear rejects a time outside the range of log timestamps.
func checkYear(at time.Time) (time.Time, error) {
	if at.Year() < 1971 || at.Year() > 2261 {
		return time.Time{}, errors.New("want a year from 1971 to 2261")
	}
	return at, nil
}

// parsePeriod parses a non-negative duration, or a number of days such as 7d.
func parsePeriod(text string) (time.Duration, error) {
	const day = 24 * time.Hour
	if number, isDays := strings.CutSuffix(text, "d"); isDays {
		if days, err := strconv.ParseUint(number, 10, 64); err == nil && days <= uint64(math.MaxInt64/day) {
			return time.Duration(days) * day, nil
		}
	}
	if period, err := time.ParseDuration(text); err == nil && period >= 0 {
		return period, nil
	}
	return 0, errors.New("want a duration, such as 90m, 36h or 7d")
}

func ageText(age time.Duration) string {
	if age >= 48*time.Hour {
		return fmt.Sprintf("%d days", age/(24*time.Hour))
	}
	return age.Round(time.Second).String()
}
