// Package overview puts together what the members of a cluster say of themselves: a row for each, whether the
// cluster is healthy, and what an operator can do next. The command line and the page of the admin port show the
// same one.
package overview
