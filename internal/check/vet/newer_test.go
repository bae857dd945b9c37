package vet_test

import "testing"

func TestFunctionsOfGo127AreErrors(t *testing.T) {
	t.Parallel()
	for _, f := range checkWantComments(t, "testdata/newer", "testdata/newer/newer.go") {
		if f.IsAdvice {
			t.Errorf("got the warning %s, want an error", f)
		}
	}
}
