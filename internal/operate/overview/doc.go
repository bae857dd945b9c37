// Package overview turns the members' status responses into a table, a health verdict and advice for the operator. All advice is
// generated here, and is shown by the CLI, the status page, /readyz and the node's log. Lower layers report only facts.
package overview
