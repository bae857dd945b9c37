// Package overview combines the status of a cluster's members into a row for each, a verdict on the cluster's health,
// and advice for the operator. The command line and the page of the admin port both show it.
package overview
