package tidy

import (
	"go/ast"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

// primitives are the packages that new users read first.
var primitives = []string{
	"clock", "crdt", "crdt/gossip", "crdt/text", "quorum", "hashring", "lock", "lock/leased", "lock/sqllock",
	"consensus", "consensus/raft", "consensus/paxos", "consensus/pbft", "consensus/election",
	"replication/primarybackup", "replication/chain", "replication/leaderless", "replication/merkle", "replication/wal", "replication/session",
	"membership", "membership/swim", "membership/phi", "membership/heartbeat",
	"txn/twophase", "txn/twophase/sqltxn", "txn/saga", "txn/mvcc",
	"transport", "transport/tcp", "transport/udp", "transport/rpc", "transport/sim", "transport/resilience",
	"transport/httptunnel",
}

// No compiler reads a comment, so each line of an overview's first code block must also be a line of an Example.
func TestOverviewsBeginWithCodeFromAnExample(t *testing.T) {
	const firstScreen = 5 // paragraphs
	all := pages(t)
	for _, path := range primitives {
		p := all[module+"/"+path]
		blocks := p.doc.Parser().Parse(p.doc.Doc).Content
		first := slices.IndexFunc(blocks, func(b comment.Block) bool { _, ok := b.(*comment.Code); return ok })
		if first < 0 || first > firstScreen {
			t.Errorf("%s: the overview has no code on its first screen", path)
			continue
		}
		compiled := exampleLines(t, path)
		for _, line := range codeLines(blocks[first].(*comment.Code).Text) {
			if !slices.Contains(compiled, line) {
				t.Errorf("%s: no Example has this line of the overview: %s", path, line)
			}
		}
	}
}

// pkg.go.dev wraps a doc comment, but shows the comments of fields as they are written.
func TestConfigsOfPrimitivesFitOnAScreen(t *testing.T) {
	const columns = 110
	all := pages(t)
	for _, path := range primitives {
		for base := range all[module+"/"+path].files {
			for _, line := range configLines(t, filepath.Join("..", "..", "..", path, base)) {
				if utf8.RuneCountInString(strings.ReplaceAll(line, "\t", "    ")) > columns {
					t.Errorf("%s/%s: this line of a Config has over %d columns:\n%s", path, base, columns, line)
				}
			}
		}
	}
}

// configLines returns the lines that declare the exported Configs of a file.
func configLines(t *testing.T, file string) (lines []string) {
	t.Helper()
	source, err := os.ReadFile(file)
	require.NoError(t, err)
	fset := token.NewFileSet()
	parsed, err := parser.ParseFile(fset, file, source, parser.SkipObjectResolution)
	require.NoError(t, err)
	for node := range ast.Preorder(parsed) {
		if spec, ok := node.(*ast.TypeSpec); ok && spec.Name.IsExported() && strings.HasSuffix(spec.Name.Name, "Config") {
			declaration := source[fset.Position(spec.Pos()).Offset:fset.Position(spec.End()).Offset]
			lines = append(lines, strings.Split(string(declaration), "\n")...)
		}
	}
	return lines
}

// exampleLines returns the code in the example files of a package and its direct subpackages.
func exampleLines(t *testing.T, path string) (lines []string) {
	t.Helper()
	for _, dir := range []string{".", "*"} {
		files, err := filepath.Glob(filepath.Join("..", "..", "..", path, dir, "example*_test.go"))
		require.NoError(t, err)
		for _, file := range files {
			source, err := os.ReadFile(file)
			require.NoError(t, err)
			lines = append(lines, codeLines(string(source))...)
		}
	}
	return lines
}

// codeLines returns the lines of Go source without comments, indentation and alignment.
func codeLines(source string) (lines []string) {
	for line := range strings.Lines(source) {
		code, _, _ := strings.Cut(line, "// ")
		lines = append(lines, strings.Join(strings.Fields(code), " "))
	}
	return lines
}
