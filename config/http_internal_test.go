package config

import "testing"

func TestOriginsMustBeCanonical(t *testing.T) {
	for origin, want := range map[any]bool{
		"https://app.example.com": true, "http://localhost:5173": true, "http://[::1]:443": true, "capacitor://localhost": true,
		"": false, "*": false, "null": false, "https://*.example.com": false, "example.com": false, "https://example.com/": false,
		"https://Example.com": false, "https://example.com:443": false, "http://example.com:80": false, 1: false,
	} {
		if got := origins(new([]string)).set([]any{origin}); got != want {
			t.Errorf("%v: accepted = %v, want %v", origin, got, want)
		}
	}
}
