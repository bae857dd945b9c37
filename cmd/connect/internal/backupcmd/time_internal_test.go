package backupcmd

import (
	"strings"
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 22, 15, 0, 0, 0, time.FixedZone("CET", 3600))
	want := time.Date(2026, 12, 22, 13, 3, 0, 0, time.UTC)
	for _, text := range []string{"2026-12-22T13:03:00Z", "2026-12-22t13:03z", "2026-12-22T14:03+01:00", "2026-12-22 14:03:00+01",
		"2026-12-22 08:03:00.000 -0500", "2026-12-22 13:03 UTC", "2026-12-22 14:03:00 +0100 CET", " 1797944580\n", "@1797944580.0"} {
		if got, err := parseTime(text, now); err != nil || !got.Equal(want) {
			t.Errorf("parseTime(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"2026-12-22T13:03:00.000000250Z", "1797944580.00000025"} {
		if got, err := parseTime(text, now); err != nil || got.Sub(want) != 250 {
			t.Errorf("parseTime(%q) = %v, %v; want nanosecond precision", text, got, err)
		}
	}
	for text, advice := range map[string]string{
		"14:03": "2026-12-22T14:03:00+01:00", "2026-12-21 14:03:05.5": "2026-12-21T14:03:05.5+01:00", "13:03Z": "2026-12-22T13:03:00Z",
		"2026-12-22 14:03 CET": "such as", "10m": "such as", "": "such as", "2026-12-22": "such as", "1797944580000": "such as",
		"9999-01-01T00:00Z": "a year", "0001-01-01T00:00Z": "a year",
	} {
		if got, err := parseTime(text, now); err == nil || !strings.Contains(err.Error(), advice) {
			t.Errorf("parseTime(%q) = %v, %v; want an error with %q", text, got, err, advice)
		}
	}
}

func TestParsePeriod(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{"7d": 168 * time.Hour, "90m": 90 * time.Minute, "0": 0,
		"7": -1, "-1h": -1, "-1d": -1, "": -1, "999999999d": -1} {
		if got, err := parsePeriod(text); (err != nil) != (want < 0) || err == nil && got != want {
			t.Errorf("parsePeriod(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}
