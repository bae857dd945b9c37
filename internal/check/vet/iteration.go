package vet

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"slices"
)

const bucketChanges = "Bucket.Put Bucket.Delete Bucket.DeleteBucket Bucket.CreateBucket* Cursor.Delete"

// arguments holds what the parameters of the functions on a call path denote.
type arguments map[types.Object]string

// checkIteration reports changes to a bbolt bucket during the iteration that a call of Next or ForEach belongs to.
func (p *program) checkIteration(c *ast.CallExpr, chain []string) {
	var iterated ast.Expr
	var body *ast.BlockStmt
	if cursor := p.boltReceiver(c.Fun, "Cursor.Next"); cursor != nil {
		repositions := func(c *ast.CallExpr) bool { return p.boltReceiver(c.Fun, "Cursor.Seek Cursor.First") != nil }
		if loop := enclosing[*ast.ForStmt](p, c); loop != nil && !has(loop.Body, repositions) {
			iterated, body = cursor, loop.Body
		}
	} else if bucket := p.boltReceiver(c.Fun, "Bucket.ForEach*"); bucket != nil {
		if callback := p.function(c.Args[0]); callback != nil {
			iterated, body = bucket, callback.body
		}
	}
	if body == nil {
		return
	}
	for call := range all[*ast.CallExpr](body) {
		if !p.endsIteration(call, body) {
			p.checkBucketChange(call, p.denotes(iterated, nil, 8), nil, chain, 4)
		}
	}
}

// checkBucketChange reports where a call changes a bucket, itself or through helpers.
func (p *program) checkBucketChange(c *ast.CallExpr, bucket string, outer arguments, chain []string, depth int) {
	if changed := p.boltReceiver(c.Fun, bucketChanges); changed != nil && p.denotes(changed, outer, 8) == bucket {
		p.report(c, chain, p.boltName(p.resolve(c.Fun))+" changes a bucket during an iteration over it: which keys are skipped "+
			"depends on the last bbolt commit", "Iterate with bolt.Ascend or bolt.Descend.")
	}
	helper := p.function(c.Fun)
	if helper == nil || depth == 0 {
		return
	}
	inner := arguments{}
	maps.Copy(inner, outer)
	for param, arg := range p.bindings(c) {
		inner[param] = p.denotes(arg, outer, 8)
	}
	for call := range all[*ast.CallExpr](helper.body) {
		p.checkBucketChange(call, bucket, inner, append(slices.Clip(chain), helper.name), depth-1)
	}
}

// endsIteration reports whether n is in a block that ends the iteration with this body.
func (p *program) endsIteration(n ast.Node, body *ast.BlockStmt) bool {
	isLoop := is[*ast.ForStmt](p.parent[body])
	for n != body {
		n = p.parent[n]
		var list []ast.Stmt
		switch n := n.(type) {
		case *ast.BlockStmt:
			list = n.List
		case *ast.CaseClause:
			list = n.Body
		}
		if len(list) == 0 {
			continue
		}
		switch last := list[len(list)-1].(type) {
		case *ast.BranchStmt:
			return last.Tok == token.BREAK
		case *ast.ReturnStmt: // a callback ends the iteration with a sentinel error
			return isLoop || slices.ContainsFunc(last.Results, func(e ast.Expr) bool { return isGlobal(p.object(e)) })
		}
	}
	return false
}

// denotes returns a text that is equal for two expressions if the source shows that they denote the same bucket or name.
// A cursor denotes its bucket.
func (p *program) denotes(e ast.Expr, bound arguments, depth int) string {
	switch t := p.Types[e]; {
	case t.Value != nil:
		return t.Value.ExactString()
	case t.IsType(), t.IsValue() && pointee(t.Type).String() == "go.etcd.io/bbolt.Tx": // a command has only one transaction
		return pointee(t.Type).String()
	}
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		o := p.object(e)
		if text, ok := bound[o]; ok {
			return text
		}
		if values := p.values[o]; len(values) == 1 && depth > 0 && types.Identical(p.TypeOf(values[0]), o.Type()) {
			return p.denotes(values[0], bound, depth-1)
		}
		return fmt.Sprintf("%p", o)
	case *ast.SelectorExpr:
		return p.denotes(e.X, bound, depth) + "." + e.Sel.Name
	case *ast.CallExpr:
		if x := p.boltReceiver(e.Fun, "Bucket.Cursor Cursor.Bucket"); x != nil && depth > 0 {
			return p.denotes(x, bound, depth-1)
		}
		text := p.denotes(e.Fun, bound, depth) + "("
		for _, arg := range e.Args {
			text += p.denotes(arg, bound, depth) + ","
		}
		return text + ")"
	}
	return fmt.Sprintf("%p", e)
}
