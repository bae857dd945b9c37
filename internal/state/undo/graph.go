package undo

import (
	"reflect"
	"slices"
	"unsafe"
)

// Graph holds copies of what several values refer to, with one copy of each pointer target and Go
// map. A slice is copied with its parent, because capacities decide which slices share an array, and
// they differ between replicas. The zero value is empty.
//
// It omits what a [Checkpoint] omits, and the contents of each long Go map with plain elements. Those
// do not depend on any capacity, so a restored parent may bring them back.
type Graph struct {
	nodes map[target]*Node
	free  []*Node

	// saves counts the calls of Save, and parent is the node that the running one is filling.
	saves          int
	parent         *Node
	sharesPointers bool
	// visit is g.addChild, which would be allocated for each node.
	visit func(*reference, unsafe.Pointer, block) bool
}

// reusedNodes limits the nodes whose memory a Graph keeps for later calls of Save.
const reusedNodes = 512

// target identifies a pointer target or a Go map. Each Builder has its own Layout for a type.
type target struct {
	at   unsafe.Pointer
	size uintptr
}

// Node is the copy of a value, a pointer target or a Go map.
type Node struct {
	copies Checkpoint
	// target is zero for a value that is no pointer. Otherwise of is the type of a reference to it, and
	// the first image is its own.
	target target
	of     reflect.Type

	children []*Node
	parents  int // counts the entries in children of other nodes
	// save is the value of Graph.saves that has created the node. isShared is set if another call has
	// reached it, and then also in all its descendants.
	save     int
	isShared bool

	// changes caches the result of findChanges, if hasChanges is set.
	changes    []*Change
	hasChanges bool
}

// Target returns the address that a saved pointer refers to, or nil for another value.
func (n *Node) Target() unsafe.Pointer { return n.target.at }

// Save copies what the variable at refers to, except the nodes that g already has. The target of the
// variable itself always gets a new copy. sharesPointers marks all further pointer targets as shared.
func (g *Graph) Save(l *Layout, at unsafe.Pointer, sharesPointers bool) *Node {
	if g.nodes == nil {
		g.nodes, g.visit = map[target]*Node{}, g.addChild
	}
	g.saves, g.sharesPointers = g.saves+1, sharesPointers

	g.parent = g.newNode()
	root := g.parent
	if l.hasTarget(at) {
		root.target, root.of = target{*(*unsafe.Pointer)(at), l.references[0].elem.size}, l.of
	}
	root.copies.Save(l, at)
	g.shareRoot(root)
	return root
}

// shareRoot marks a result of Save as shared if another value points to the same target.
func (g *Graph) shareRoot(root *Node) {
	if n := g.nodes[root.target]; n != nil {
		root.share()
		n.share()
	}
}

func (g *Graph) newNode() *Node {
	var n *Node
	if last := len(g.free) - 1; last >= 0 {
		n, g.free = g.free[last], g.free[:last]
	} else {
		n = new(Node)
	}
	n.save, n.copies.memory.skips = g.saves, g.visit
	return n
}

// addChild is Memory.skips for g.parent.
func (g *Graph) addChild(r *reference, variable unsafe.Pointer, b block) (isChild bool) {
	if r.kind == reflect.Slice {
		return false
	}
	if r.elem.IsPlain() && r.isLong(variable) {
		return true
	}

	parent, key := g.parent, target{b.at, b.elem.size}
	n := g.nodes[key]
	if n == nil {
		n = g.newNode()
		n.target, n.of, g.nodes[key], g.parent = key, r.of, n, n
		n.copies.memory.copyBlock(r, variable, b)
		for i := 0; r.kind == reflect.Pointer && i < len(b.elem.references); i++ {
			n.copies.memory.saveField(&b.elem.references[i], b.at)
		}
		g.parent = parent
	}
	if isDeclared := g.sharesPointers && r.kind == reflect.Pointer; isDeclared || n.save != g.saves {
		n.share()
	}

	n.parents++
	parent.children = append(parent.children, n)
	return true
}

func (n *Node) share() {
	if !n.isShared {
		n.isShared = true
		for _, child := range n.children {
			child.share()
		}
	}
}

// Release frees a result of Save, and the nodes that no other one reaches. n may be nil.
func (g *Graph) Release(n *Node) {
	if n == nil {
		return
	}
	// In this order, a Save of a similar value gets each node for the same type, and reuses its copies.
	for _, child := range slices.Backward(n.children) {
		if child.parents--; child.parents == 0 {
			delete(g.nodes, child.target)
			g.Release(child)
		}
	}

	if len(g.free) < reusedNodes {
		n.copies.Reset()
		*n = Node{copies: n.copies, children: Truncate(n.children)}
		g.free = append(g.free, n)
	}
}

// Reset frees the nodes that have not been released.
func (g *Graph) Reset() {
	if len(g.nodes) > 0 || g.saves > reusedNodes {
		g.nodes = nil
	}
	g.saves, g.parent = 0, nil
}
