package syntax

// Expr is an expression: a pointer to one of the types that embed [Node].
type Expr interface{ Info() *Node }

// Node is what all expressions have.
type Node struct {
	// Line is the line that a run-time error of the operation reports. For most operations it is where their last operand ends.
	Line int
	// InParens limits a call or the three dots to one value.
	InParens bool

	isNumeric bool // a number, or arithmetic on numbers
}

// Info returns the node.
func (n *Node) Info() *Node { return n }

// The expressions.
type (
	// Constant is nil, a bool, a float64 or a string.
	Constant struct {
		Node
		Value any
	}
	// Dots are the extra arguments of a function.
	Dots struct{ Node }
	// Name is a variable.
	Name struct {
		Node
		Text    string
		Local   *Variable // nil for a global
		Upvalue int       // the index among the function's Captures, or -1 if Local is the function's own
	}
	// Index is Object[Key].
	Index struct {
		Node
		Object, Key Expr
	}
	// Call is Callee(Args), or Callee:Method(Args).
	Call struct {
		Node
		Callee     Expr
		Method     string
		MethodLine int // for errors in finding the method
		Args       []Expr
	}
	// Unary is "-", "not" or "#" with its operand.
	Unary struct {
		Node
		Operator string
		Operand  Expr
	}
	// Binary is an operator between two operands.
	Binary struct {
		Node
		Operator    string
		Left, Right Expr
	}
	// Table is a constructor.
	Table struct {
		Node
		Fields []Field
	}
	// Function is a function, or a whole source text.
	Function struct {
		Node
		Params   []*Variable
		IsVararg bool
		Arg      *Variable // the hidden local "arg" of a vararg function; a whole text has none
		FillsArg bool      // with a table of the extra arguments: the function names arg, and does not use the three dots
		Slots    int       // the most locals that it has at a time
		Captures []Capture
		Body     []Stmt
	}
)

// Field is a part of a constructor.
type Field struct {
	Key, Value Expr // Key is nil for an item of the array
	Line       int  // for errors in setting the key
}

// Variable is a declared local.
type Variable struct {
	Slot       int
	IsCaptured bool // by a function within its own

	name    string
	depth   int // of its function
	isNamed bool
	shadows *Variable // of the same name
}

// Capture tells where a new closure finds an upvalue: in a slot of the function around it, or among the upvalues of that function.
type Capture struct {
	IsSlot bool
	Index  int
}

// Stmt is a statement: a pointer to one of the types below, or a *[Call].
type Stmt any

// The statements.
type (
	// Declare begins locals. Those of "local function" are recursive: the value sees its own name.
	Declare struct {
		Locals      []*Variable
		Values      []Expr
		IsRecursive bool
	}
	// Assign sets targets, each a *Name or an *Index. A function statement is one too.
	Assign struct {
		Targets, Values []Expr
		Line            int
	}
	// Do is a block.
	Do struct{ Body []Stmt }
	// If runs the block of the first condition that holds, or Else.
	If struct {
		Conditions []Expr
		Blocks     [][]Stmt
		Else       []Stmt
	}
	// Loop is a while loop, or a repeat loop, which tests last.
	Loop struct {
		Condition Expr
		Body      []Stmt
		TestsLast bool
	}
	// For counts through the two or three Values, or else calls the iterator that they give.
	For struct {
		Counts bool
		Locals []*Variable
		Values []Expr
		Body   []Stmt
		Line   int
	}
	// Return ends a function.
	Return struct{ Values []Expr }
	// Break ends a loop.
	Break struct{}
)
