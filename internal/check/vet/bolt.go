package vet

import (
	"go/ast"
	"slices"
	"strings"
)

// boltRule lists methods of bbolt that a command must not use, because many commands share one transaction and each node
// commits it at a different moment. A test compares the rules with the list in the comment of package bolt.
type boltRule struct {
	kinds   kind   // of the functions that must not
	isValue bool   // only the result harms, so a command may log it
	methods string // patterns of Type.Method
	problem string
	remedy  string
}

var boltRules = []boltRule{
	{write | read | volatile, false, "Cursor.Last", "never returns if deletes since the last bbolt commit have emptied the bucket",
		"Use bolt.Last or bolt.Descend."},
	{write | read | volatile, false, "Cursor.Prev", "stops early at a page that deletes have emptied since the last bbolt commit",
		"Use bolt.Descend."},
	{write | read | volatile, false, "Tx.MoveBucket Bucket.MoveBucket", "loses the changes to the bucket since the last bbolt commit",
		"Use bolt.MoveBucket."},
	{write | read, true, "Bucket.Stats", "does not count the changes since the last bbolt commit",
		"Count with Bucket.Inspect().KeyN, or store a counter in the state."},
	{write | read, false, "Tx.ForEach Tx.Cursor Tx.Inspect", "also returns Connect's internal records, which change with each bbolt commit",
		"Use bolt.BucketNames and Tx.Bucket."},
	{write | read, true, "Tx.ID Tx.Size Tx.Stats Tx.Page Bucket.Root InBucket.RootPage InBucket.InlinePage InBucket.String",
		"describes the node's file, which depends on when the node commits", "Use meta.Index or a counter in the state, or a Volatile() read."},
	{read, true, "Tx.Writable Bucket.Writable", "depends on whether the node runs the read in the shared transaction",
		"Pass a parameter that indicates whether the caller is a write."},
	{write | read | volatile, false, "InBucket.SetRootPage InBucket.SetInSequence InBucket.IncSequence",
		"makes a change that the next bbolt commit may lose", "Use Bucket.SetSequence, Bucket.NextSequence or bolt.MoveBucket."},
	{write | read | volatile, false, "Tx.Commit Tx.Rollback Tx.OnCommit Tx.DB", "interferes with the transaction that many commands share",
		"Use only the given transaction and leave it open. Check first, then write. To react to a change, watch a read."},
	{write | read | volatile, false, "Tx.Check Tx.Copy Tx.CopyFile Tx.WriteTo", "reads the node's file, which lacks the changes since the last bbolt commit",
		"Use connect backup."},
}

// HasBoltRule reports whether a rule restricts a method of bbolt, given as Type.Method.
func HasBoltRule(method string) bool {
	return slices.ContainsFunc(boltRules, func(r boltRule) bool { return matches(method, r.methods) })
}

// boltName returns Type.Method if e names a method of bbolt, and else "".
func (p *program) boltName(e ast.Expr) string {
	name, ok := strings.CutPrefix(p.name(e), "go.etcd.io/bbolt")
	if !ok {
		return ""
	}
	_, name, _ = strings.Cut(name, ".") // Bucket embeds a type of an internal package
	return name
}

// boltReceiver returns x if e is x.Method, or a variable that holds it, and the method matches the patterns. Else it returns nil.
func (p *program) boltReceiver(e ast.Expr, methods string) ast.Expr {
	if s, ok := p.resolve(e).(*ast.SelectorExpr); ok && p.Types[s.X].IsValue() && matches(p.boltName(s), methods) {
		return s.X
	}
	return nil
}

// checkBolt reports the uses of bbolt in a step whose result depends on when the node commits.
func (p *program) checkBolt(k kind, s step) {
	for id := range all[*ast.Ident](s.node) {
		name := p.boltName(id)
		for _, rule := range boltRules {
			if rule.kinds&k == 0 || !matches(name, rule.methods) {
				continue
			}
			if !rule.isValue || !p.isOnlyLogged(id) {
				p.report(id, s.chain, name+" "+rule.problem, rule.remedy)
			}
		}
	}
	for c := range all[*ast.CallExpr](s.node) {
		if p.boltReceiver(c.Fun, "Bucket.Put") != nil && p.isNil(c.Args[len(c.Args)-1]) {
			p.report(c, s.chain, "Bucket.Put with a nil value: Get returns nil until the next bbolt commit, and an empty value afterwards",
				"Put []byte{}.")
		}
		p.checkIteration(c, s.chain)
	}
}

// isNil reports whether e is nil, or a conversion of nil.
func (p *program) isNil(e ast.Expr) bool {
	e = p.resolve(e)
	if c, ok := e.(*ast.CallExpr); ok && p.Types[c.Fun].IsType() {
		e = c.Args[0]
	}
	return p.Types[e].IsNil()
}
