// Package overview combines the status of a cluster's members into a row for each, a verdict on the cluster's health,
// and advice for the operator. It is the one place that decides what a cluster needs: the command line, the page of
// the admin port, and /readyz and the log of a node show its advice. The layers below state only facts.
package overview
