// Package lint enforces the repository's conventions, such as the import layers. It contains only tests.
package lint
