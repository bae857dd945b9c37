// Package lint enforces the repository's conventions, such as the direction of imports. It contains only tests.
package lint
