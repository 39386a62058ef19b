package quorum

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/coterie-go/coterie"
)

// Parse reads a System from the text format of String, for configuration files and flags:
//
//	a & b                 all of them
//	a | b                 one of them
//	2 of (a, b, c)        any two
//	3 of (2*a, b, c)      a counts twice
//	(a & b) | (c & d)     nested
//	"node 1" | "a|b"      names with special characters, quoted as in Go
//
// The text omits nodes that take part in no decision, so the result does not contain them. The error states the
// position in the text.
func Parse(text string) (System, error) {
	p := parser{text: text}
	q, err := p.expression()
	if err == nil && p.next() != 0 {
		err = p.fail("unexpected %q", p.text[p.at:])
	}
	if err != nil {
		return System{}, err
	}
	return q, nil
}

// syntax contains the characters that an unquoted name must not have.
const syntax = "&|(),*\""

// quote writes a name in a form that Parse can read.
func quote(id coterie.NodeID) string {
	plain := func(r rune) bool {
		return !unicode.IsSpace(r) && unicode.IsPrint(r) && !strings.ContainsRune(syntax, r)
	}
	name := string(id)
	if name == "" || strings.ContainsFunc(name, func(r rune) bool { return !plain(r) }) || strings.ToValidUTF8(name, "") != name {
		return strconv.Quote(name)
	}
	return name
}

type parser struct {
	text  string
	at    int
	depth int
}

// input is a node with a weight, or a System with weight 1.
type input struct {
	system System
	weight int
}

// next skips spaces and returns the next byte, or 0 at the end.
func (p *parser) next() byte {
	p.at = len(p.text) - len(strings.TrimLeftFunc(p.text[p.at:], unicode.IsSpace))
	if p.at == len(p.text) {
		return 0
	}
	return p.text[p.at]
}

// expression reads inputs joined by & or by |.
func (p *parser) expression() (System, error) {
	const deepest = 64
	if p.depth++; p.depth > deepest {
		return System{}, p.fail("more than %d levels", deepest)
	}
	defer func() { p.depth-- }()
	first, err := p.input()
	if err != nil {
		return System{}, err
	}
	inputs := []input{first}
	joint := p.next()
	for op := joint; op == '&' || op == '|'; op = p.next() {
		if op != joint {
			return System{}, p.fail("%c after %c: use parentheses", op, joint)
		}
		p.at++
		in, err := p.input()
		if err != nil {
			return System{}, err
		}
		inputs = append(inputs, in)
	}
	switch {
	case len(inputs) == 1:
		return first.system, nil
	case joint == '|':
		return p.gate(1, inputs)
	}
	return p.gate(math.MaxInt, inputs)
}

// input reads a node, a weight and a node, a threshold, or an expression in parentheses.
func (p *parser) input() (input, error) {
	switch p.next() {
	case 0:
		return input{}, p.fail("unexpected end")
	case '(':
		p.at++
		q, err := p.expression()
		if err == nil {
			err = p.expect(')')
		}
		return input{q, 1}, err
	case '"':
		quoted, err := strconv.QuotedPrefix(p.text[p.at:])
		if err != nil {
			return input{}, p.fail("a name without a closing quote")
		}
		p.at += len(quoted)
		name, err := strconv.Unquote(quoted)
		return input{Node(coterie.NodeID(name)), 1}, err
	}
	start := p.at
	word := p.word()
	n, err := strconv.Atoi(word)
	switch {
	case word == "":
		return input{}, p.fail("unexpected %q", p.text[p.at:p.at+1])
	case err != nil || strconv.Itoa(n) != word:
	case p.next() == '*':
		p.at++
		if c := p.next(); c == '(' || n < 1 {
			return input{}, p.fail("a weight must be a positive number and apply to a node")
		}
		in, err := p.input()
		if err == nil && (in.weight != 1 || in.system.Len() != 1) {
			err = p.fail("a weight must be a positive number and apply to a node")
		}
		in.weight = n
		return in, err
	case p.word() == "of" && p.next() == '(':
		q, err := p.threshold(n)
		return input{q, 1}, err
	}
	p.at = start + len(word)
	return input{Node(coterie.NodeID(word)), 1}, nil
}

// word reads up to a space or a syntax character.
func (p *parser) word() string {
	p.next()
	rest := p.text[p.at:]
	if end := strings.IndexFunc(rest, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(syntax, r) }); end >= 0 {
		rest = rest[:end]
	}
	p.at += len(rest)
	return rest
}

// threshold reads the list after "2 of".
func (p *parser) threshold(need int) (System, error) {
	var inputs []input
	for {
		p.at++ // the parenthesis or a comma
		in, err := p.input()
		if err != nil {
			return System{}, err
		}
		inputs = append(inputs, in)
		if p.next() != ',' {
			break
		}
	}
	if err := p.expect(')'); err != nil {
		return System{}, err
	}
	return p.gate(need, inputs)
}

// gate returns the System that needs a count of need from the inputs; math.MaxInt needs all of them.
func (p *parser) gate(need int, inputs []input) (System, error) {
	var ids []coterie.NodeID
	total := 0
	for _, in := range inputs {
		ids = append(ids, in.system.s.ids...)
		if total += in.weight; total < 0 {
			return System{}, p.fail("the total weight is too large")
		}
	}
	slices.Sort(ids)
	if ids = slices.Compact(ids); len(ids) > MaxNodes {
		return System{}, p.fail("%d nodes; at most %d", len(ids), MaxNodes)
	}
	if need == math.MaxInt {
		need = total
	}
	if need < 1 || need > total {
		return System{}, p.fail("threshold %d is out of range for a total weight of %d", need, total)
	}
	root := gate{need: need}
	var weights [MaxNodes]int
	for _, in := range inputs {
		child := in.system.s.over(ids)
		if node, ok := child.single(); ok {
			weights[lowest(node)] += in.weight
		} else {
			root.gates = append(root.gates, child)
		}
	}
	root.terms = group(weights[:])
	return newSystem(ids, root), nil
}

func (p *parser) expect(c byte) error {
	if p.next() != c {
		return p.fail("%q is missing", c)
	}
	p.at++
	return nil
}

func (p *parser) fail(format string, args ...any) error {
	return fmt.Errorf("quorum: parse %.100q: at byte %d: %s", p.text, p.at, fmt.Sprintf(format, args...))
}
