// Package everything tests all features in combination, on real processes. It contains only tests; see "All features together" in
// docs/internals/testing.md.
package everything
