package tidy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"testing"
)

// mechanism is a duty that has one implementation. Its rule finds only the usual shape of a copy.
type mechanism struct {
	home   string              // the package of the implementation
	isCopy func(ast.Node) bool // the rule
	sample string              // statements that the rule must find
	apart  []string            // packages whose code only looks alike
}

var mechanisms = []mechanism{
	{
		home: "internal/wire", isCopy: makesFormatError,
		sample: `return &coterie.FormatError{}`,
		apart: []string{
			// These formats are not a first byte alone: they are in JSON, or depend on the following bytes.
			"consensus/kv", "consensus/mq", "replication/consistency", "transport/sim/live",
			"consensus/raft",  // it accepts a configuration entry of format 0, and a log must replay as before
			"membership/swim", // its released error for format 0 is a FormatError too
		},
	},
	{
		home: "internal/valid", isCopy: checksConfigByHand,
		sample: `if a { return errors.New("p: Config.A is required") }; return fmt.Errorf("p: Config.B %d is negative", b)`,
	},
	{
		home: "internal/backoff", isCopy: doublesPause,
		sample: `for { pause = min(2*pause, longest); time.Sleep(pause) }`,
	},
	{
		home: "internal/waiting", isCopy: isTableOfCalls,
		sample: `var calls map[uint64]chan answer`,
		apart:  []string{"replication/cache/fleet"}, // its table shares the lock of the Core, and a refusal ends all calls
	},
	{
		home: "internal/notice", isCopy: logsAtPowersOfTwo,
		sample: `if n&(n-1) == 0 { log.Warn("again") }`,
	},
}

func TestSmallMechanismsExistOnce(t *testing.T) {
	for _, p := range load(t) {
		for _, m := range mechanisms {
			if p.isTest() || p.path == m.home || slices.Contains(m.apart, p.path) {
				continue
			}
			for _, f := range p.files {
				for _, n := range nodesOf(f, m.isCopy) {
					t.Errorf("%s: use %s instead of a copy", p.fset.Position(n.Pos()), m.home)
				}
			}
		}
	}
}

func TestRulesFindACopy(t *testing.T) {
	for _, m := range mechanisms {
		f, err := parser.ParseFile(token.NewFileSet(), "", "package p; func f() {"+m.sample+"}", 0)
		if err != nil || len(nodesOf(f, m.isCopy)) != 1 {
			t.Errorf("the rule of %s does not find its sample once: %v", m.home, err)
		}
	}
}

func nodesOf(root ast.Node, match func(ast.Node) bool) (found []ast.Node) {
	ast.Inspect(root, func(n ast.Node) bool {
		if match(n) {
			found = append(found, n)
		}
		return true
	})
	return found
}

// callOf returns a rule for the calls of some functions or methods. The pattern must match the text of the call.
func callOf(pattern string, names ...string) func(ast.Node) bool {
	re := regexp.MustCompile(pattern)
	return func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return false
		}
		name, _ := call.Fun.(*ast.Ident)
		if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
			name = selector.Sel
		}
		return name != nil && slices.Contains(names, name.Name) && re.MatchString(types.ExprString(call))
	}
}

var (
	configPrefix = callOf(`^(errors|fmt)\..*Config\." \+`, "New", "Errorf")
	configFault  = callOf(`^(errors|fmt)\..*Config\.\w+ .*(is required|negative|is not within|is unknown)`, "New", "Errorf")
	doubling     = callOf(`^min\((max\()?2 \* | << `, "min")
	sleeping     = callOf(`^time\.`, "After", "NewTimer", "Sleep")
	warning      = callOf(``, "Warn")
	callTable    = regexp.MustCompile(`^map\[(uint64|txn\.ID)\]chan `)
	powerOfTwo   = regexp.MustCompile(`& \([\w.]+ - 1\) == 0`)
)

func isTableOfCalls(n ast.Node) bool {
	table, ok := n.(*ast.MapType)
	return ok && callTable.MatchString(types.ExprString(table))
}

func makesFormatError(n ast.Node) bool {
	literal, ok := n.(*ast.CompositeLit)
	if !ok {
		return false
	}
	name, ok := literal.Type.(*ast.SelectorExpr)
	return ok && name.Sel.Name == "FormatError"
}

// checksConfigByHand finds a function with its own collector, or with several errors about fields. One check needs no
// collector.
func checksConfigByHand(n ast.Node) bool {
	_, ok := n.(*ast.FuncDecl)
	return ok && (len(nodesOf(n, configPrefix)) > 0 || len(nodesOf(n, configFault)) > 1)
}

// doublesPause finds a function that doubles a duration and sleeps. A Core that doubles the time until its next Tick is
// no such function.
func doublesPause(n ast.Node) bool {
	_, ok := n.(*ast.FuncDecl)
	return ok && len(nodesOf(n, doubling)) > 0 && len(nodesOf(n, sleeping)) > 0
}

func logsAtPowersOfTwo(n ast.Node) bool {
	s, ok := n.(*ast.IfStmt)
	return ok && len(nodesOf(s.Body, warning)) > 0 && powerOfTwo.MatchString(types.ExprString(s.Cond))
}
