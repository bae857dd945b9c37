package syntax

// Expr is an expression: a pointer to one of the types that embed [Node].
type Expr interface{ Info() *Node }

// Node holds the fields common to all expressions.
type Node struct {
	// Line is the line reported for a runtime error. For most operations it is where the last operand ends.
	Line int
	// InParens is set for a parenthesized expression, which truncates a call or vararg expression to one value.
	InParens bool

	isNumeric bool // a number, or arithmetic on numbers
}

// Info implements Expr.
func (n *Node) Info() *Node { return n }

// Expression nodes.
type (
	// Constant is nil, a bool, a float64 or a string.
	Constant struct {
		Node
		Value any
	}
	// Vararg is the vararg expression "...".
	Vararg struct{ Node }
	// Name is a variable.
	Name struct {
		Node
		Text    string
		Local   *Variable // nil for a global
		Upvalue int       // index into the function's Captures, or -1 if the variable is not an upvalue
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
		MethodLine int // line reported if the method lookup fails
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
	// Table is a table constructor.
	Table struct {
		Node
		Fields []Field
	}
	// Function is a function literal or the main chunk.
	Function struct {
		Node
		Params   []*Variable
		IsVararg bool
		Arg      *Variable // implicit local "arg" of a vararg function; nil for the main chunk
		FillsArg bool      // Arg needs a table of the extra arguments: the body uses arg but not "..."
		Slots    int       // maximum number of live locals
		Captures []Capture
		Body     []Stmt
	}
)

// Field is an entry in a table constructor.
type Field struct {
	Key, Value Expr // Key is nil for a positional item
	Line       int  // line reported if the key is invalid
}

// Variable is a declared local.
type Variable struct {
	Slot       int
	IsCaptured bool // referenced by a nested function

	name         string
	depth        int // nesting depth of the declaring function
	isReferenced bool
	shadows      *Variable // outer variable of the same name, if any
}

// Capture locates an upvalue for a new closure: either a slot or an upvalue of the enclosing function.
type Capture struct {
	IsSlot bool
	Index  int
}

// Stmt is a statement: a pointer to one of the types below, or a *[Call].
type Stmt any

// Statement nodes.
type (
	// Declare is a local declaration. IsRecursive is set for "local function", whose name is in scope in its own body.
	Declare struct {
		Locals      []*Variable
		Values      []Expr
		IsRecursive bool
	}
	// Assign is an assignment or a function statement. Each target is a *Name or an *Index.
	Assign struct {
		Targets, Values []Expr
		Line            int
	}
	// Do is a block.
	Do struct{ Body []Stmt }
	// If runs the block of the first true condition, or Else.
	If struct {
		Conditions []Expr
		Blocks     [][]Stmt
		Else       []Stmt
	}
	// Loop is a while loop or, if TestsLast is set, a repeat loop.
	Loop struct {
		Condition Expr
		Body      []Stmt
		TestsLast bool
	}
	// For is a numeric for loop if IsNumeric is set, and a generic for loop otherwise.
	For struct {
		IsNumeric bool
		Locals    []*Variable
		Values    []Expr
		Body      []Stmt
		Line      int
	}
	// Return is a return statement.
	Return struct{ Values []Expr }
	// Break is a break statement.
	Break struct{}
)
