// Package system_test tests the smallest packages below this directory. They share a test binary,
// because linking one takes longer than their tests.
package system_test
