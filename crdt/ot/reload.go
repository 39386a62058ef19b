package ot

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
)

// Draft is the local work before [Client.Reload], to show to the user or for a three-way merge.
type Draft struct {
	Base string `json:"base"` // the last text that was received from the server
	Sent Op     `json:"sent"` // the edit that was in flight, as a change of Base
	Text string `json:"text"` // Base with all local edits

	// Missing restores Sent in the client's new text. It is empty unless the server's text seems unchanged at the places of Sent.
	// Sent was then probably lost, or undone by others. After [ErrBehind], pass Missing to [Client.Edit] before any other change.
	// With [ErrConflict] its place is a guess too.
	// In repetitive text the comparison may err, and Missing then repeats an applied edit.
	Missing Op `json:"missing"`
}

// Reload continues from the server's whole text, after [ErrBehind] or a rejected edit. It keeps the unsent edit, and places
// it by comparing the texts. Invalid UTF-8 gives [ErrInvalid] and changes nothing.
// With one or both of two other errors Reload does all its work, but the user must compare Text with Draft.Text:
//   - [coterie.ErrUnknownOutcome]: an edit was in flight. It is not sent again, because it may have been applied. See Draft.Missing.
//   - [ErrConflict]: the place of a change is not certain, and Text has a guess. Ask the user before you call [Client.Outgoing].
//
// A place is certain if its lines are unchanged, up to 64 code points on each side, and both texts have them once.
// Repeated lines need unchanged neighbours that tell them apart.
func (c *Client) Reload(doc Doc) (Draft, error) {
	draft := Draft{Base: c.doc.Text, Sent: c.sent, Text: c.text}
	base, _ := c.sent.Apply(c.doc.Text)
	if !utf8.ValidString(base) || !utf8.ValidString(doc.Text) {
		return draft, fmt.Errorf("%w: the text is not UTF-8", ErrInvalid)
	}
	others, distance := compare(base, doc.Text)
	unsent := c.unsent.Transform(others, Left)
	text, err := unsent.Apply(doc.Text)
	if err != nil {
		return draft, err
	}
	certain := isCertain(c.unsent, others, base, doc.Text)
	if c.id != "" {
		// An applied edit may leave its lines intact, as a new line does. So the distances must also show the loss.
		if ifLost, d := compare(c.doc.Text, doc.Text); d < distance && !touches(c.sent, ifLost) {
			local := c.sent.Compose(c.unsent)
			draft.Missing = unsent.undo(doc.Text).Compose(local.Transform(ifLost, Left))
			certain = isCertain(local, ifLost, c.doc.Text, doc.Text)
		}
		err = fmt.Errorf("ot: %w for edit %s; check whether the text has Draft.Sent", coterie.ErrUnknownOutcome, c.id)
	}
	*c = Client{doc: doc, unsent: unsent, text: text}
	switch {
	case certain:
		return draft, err
	case err != nil:
		return draft, fmt.Errorf("%w; %w", err, ErrConflict)
	}
	return draft, ErrConflict
}

// undo returns the Op that leads back to text after o.
func (o Op) undo(text string) Op {
	var b builder
	rest := part{insert, utf8.RuneCountInString(text), text}
	for p := range o.all {
		if p.kind == insert {
			p = part{remove, p.n, ""}
		} else if old := rest.cut(p.n); p.kind == remove {
			p = old
		}
		b.add(p)
	}
	return b.finish()
}

// compare returns a change between two texts, and the number of code points that it inserts or deletes.
func compare(from, to string) (change Op, distance int) {
	var b builder
	b.diff([]rune(from), []rune(to))
	for _, p := range b.parts {
		if p.kind != skip {
			distance += p.n
		}
	}
	return b.finish(), distance
}

// diff adds a change between two texts. A shortest change would take quadratic time.
func (b *builder) diff(from, to []rune) {
	head, tail := 0, 0
	for ; len(from) > 0 && len(to) > 0 && from[0] == to[0]; head++ {
		from, to = from[1:], to[1:]
	}
	for ; len(from) > 0 && len(to) > 0 && from[len(from)-1] == to[len(to)-1]; tail++ {
		from, to = from[:len(from)-1], to[:len(to)-1]
	}
	b.add(part{skip, head, ""})
	b.diffMiddle(from, to)
	b.add(part{skip, tail, ""})
}

// diffMiddle splits the texts at a passage that each has once. The passage is not near an end of from, so the depth is logarithmic.
func (b *builder) diffMiddle(from, to []rune) {
	before, after := string(from), string(to)
	for _, passage := range []int{32, 16, 8, 4} {
		for _, eighths := range []int{4, 3, 5, 2, 6, 1, 7} {
			i := (len(from) - passage) * eighths / 8
			if i <= 0 {
				break
			}
			if anchor := string(from[i : i+passage]); once(after, anchor) && once(before, anchor) {
				left, _, _ := strings.Cut(after, anchor)
				j := utf8.RuneCountInString(left)
				b.diff(from[:i], to[:j])
				b.diff(from[i:], to[j:])
				return
			}
		}
	}
	b.add(part{insert, len(to), after})
	b.add(part{remove, len(from), ""})
}

// once reports whether s has the passage at exactly one place. strings.Count would miss places that overlap.
func once(s, passage string) bool {
	i := strings.Index(s, passage)
	return i >= 0 && !strings.Contains(s[i+1:], passage)
}
