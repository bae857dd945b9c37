// Package situations tests that Connect's troubleshooting advice works. For each problem that package overview diagnoses, a test
// reproduces it with real processes and runs the suggested command in a shell. The package contains only tests.
package situations
