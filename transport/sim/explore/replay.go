package explore

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// token names a step, so that it is found again in a run of changed code. It begins with the node. The input follows:
//   - "." is a call, "@" the timer, "$" a durable save, and "^" the first start.
//   - "<0.3" is the third message that node 0 has sent to this node. "&0.4" adds a message to the batch.
//   - "-0.3" loses that message.
//
// Then "~" marks a late message, "+" a first message that comes again, and "*" a second one. The crashes are last.
// "!1.2/3o4" is a crash 3 moments after save 1 has begun, with 2 unsynced and 4 released records on the disk.
// A crash between two inputs has no input, and is written as "!2o4".
func (w *walk) token(s step) string {
	var b strings.Builder
	e := &w.effects[s.effect]
	fmt.Fprint(&b, s.node, map[inputKind]string{inCall: ".", inTimer: "@", inSynced: "$", inStart: "^"}[e.in.kind])
	for i, m := range e.in.messages() {
		fmt.Fprintf(&b, "%c%d.%d", "<&-"[i+2*b2i(e.in.kind == inLoss)], sender(m), w.letters[w.find(m)].number)
	}
	for i, marked := range []bool{e.in.late, s.again&1 != 0, s.again&2 != 0} {
		if marked {
			b.WriteByte("~+*"[i])
		}
	}
	for i, c := range e.crashes {
		if b.WriteByte('!'); i > 0 || e.in.kind != inPause {
			fmt.Fprintf(&b, "%d.", c.save)
		}
		if fmt.Fprint(&b, c.kept); c.past > 0 {
			fmt.Fprintf(&b, "/%d", c.past)
		}
		if c.old > 0 {
			fmt.Fprintf(&b, "o%d", c.old)
		}
	}
	return b.String()
}

var (
	crashForm = regexp.MustCompile(`!(?:(\d{1,9})\.)?(\d{1,9})(?:/(\d{1,9}))?(?:o(\d{1,9}))?`)
	tokenForm = regexp.MustCompile(`^[0-7]([.@$^]|[<-][0-7]\.\d+(&[0-7]\.\d+)?)?~?\+?\*?(` + crashForm.String() + `)*$`)
)

// splitToken returns the token of a step without its crashes, and the crashes.
func splitToken(token string) (whole string, crashes []crash) {
	number := func(digits string) int {
		n, _ := strconv.Atoi(digits) // no digits mean 0
		return n
	}
	for _, part := range crashForm.FindAllStringSubmatch(token, -1) {
		c := crash{position{number(part[1]), number(part[3])}, number(part[2]), number(part[4])}
		crashes = append(crashes, c)
	}
	whole, _, _ = strings.Cut(token, "!")
	return whole, crashes
}

// Replay makes one run again, as ViolationError.Run gives it, and returns the violation that it ends in, or nil. So it is a test
// of a corrected bug. Steps that are not possible any more are left out, because corrected code sends other messages.
func Replay[V comparable](model Model[V], run string) error {
	if err := model.validate(); err != nil {
		return err
	}
	x, tokens := newSearch(model.spec()), strings.Fields(run)
	o := x.plainOpening()
	for _, token := range tokens {
		if len(token) < 2 || !tokenForm.MatchString(token) {
			return fmt.Errorf("explore: Replay: %q is not a step", token)
		}
		if node := int(token[0] - '0'); token[1] == '^' && node < len(x.nodes) && !x.scripting {
			_, crashes := splitToken(token)
			if n := x.crashed(o[node].effect, crashes); n != none && uint32(len(crashes)) <= x.crashes {
				o[node] = x.move(n, 0, move{})
			}
		}
	}
	w, err := x.begin(o)
	if err != nil {
		return err
	}
	for _, token := range tokens {
		if s, ok := w.stepOf(token); ok {
			if err := w.judgeStep(s); err != nil || x.print.rejection != nil {
				return cmp.Or(x.print.rejection, err)
			}
		}
	}
	if _, err := x.end(&w.at); err != nil {
		return w.violation(err)
	}
	return nil
}

// stepOf returns the step that a token names, if it is possible now.
func (w *walk) stepOf(token string) (step, bool) {
	whole, crashes := splitToken(token)
	node := int(token[0] - '0')
	if node >= len(w.nodes) {
		return step{}, false
	}
	c := w.cells[w.at[node]]
	steps, _ := w.end(&w.at) // Replay asks for the error after the last step
	for _, m := range w.list(c, true) {
		steps = append(steps, step{node: node, move: m})
	}
	for _, s := range steps {
		if w.token(s) != whole {
			continue
		}
		if s.cell != none && crashes != nil {
			n := w.crashed(s.effect, crashes)
			if n == none || len(crashes) > maxBudget {
				continue
			}
			s.move = w.move(n, w.cells[s.cell].inbox, s.move)
		}
		if w.affords(w.at[len(w.nodes)], s.cost) {
			return s, true
		}
	}
	return step{}, false
}
