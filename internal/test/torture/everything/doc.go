// Package everything tests all features in combination, on real processes. It contains only tests; see "Everything on" in
// docs/internals/testing.md.
package everything
