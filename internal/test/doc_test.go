// Package test_test tests the small helper packages below this directory. They share a test binary,
// because linking one takes longer than their tests.
package test_test
