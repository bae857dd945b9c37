// Package situations tests that the next step which Connect names can be taken, and helps. It has only tests: a table with
// a row for each situation of package overview, which runs real processes and pastes the printed command into a shell.
package situations
