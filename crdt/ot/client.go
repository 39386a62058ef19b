package ot

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
)

// Client is one editor's copy of a text. It has one edit in flight, and composes further edits meanwhile.
// It does no I/O and is not safe for concurrent use. The zero value has an empty text at revision 0.
type Client struct {
	doc          Doc    // the server's text, as far as it was received
	sent, unsent Op     // sent applies to doc, and unsent applies after sent
	id           string // the ID of sent; empty if no edit is in flight
	text         string // the text after unsent
}

// NewClient returns a Client that starts from a server's text.
func NewClient(doc Doc) *Client { return &Client{doc: doc, text: doc.Text} }

// Text returns the text with all local edits.
func (c *Client) Text() string { return c.text }

// Rev returns the newest revision that c has received.
func (c *Client) Rev() uint64 { return c.doc.Rev }

// Edit applies a local change to Text. It may return [ErrInvalid] or [coterie.ErrTooLarge], and then changes nothing.
// All unsent changes count as one edit, which holds about 16,000 replacements.
func (c *Client) Edit(op Op) error {
	text, err := op.Apply(c.text)
	unsent := Edit{Op: c.unsent.Compose(op)}
	if err = cmp.Or(err, unsent.fits(len(c.text), len(text))); err == nil {
		c.text, c.unsent = text, unsent.Op
	}
	return err
}

// Outgoing returns the edit to submit, or false if the server has confirmed all local changes.
// It returns a retry of the same edit until Receive gets that edit back.
func (c *Client) Outgoing() (Edit, bool) {
	if c.id == "" && !c.unsent.IsEmpty() {
		c.id, c.sent, c.unsent = rand.Text()[:16], c.unsent, Op{}
	}
	return Edit{c.id, c.doc.Rev, c.sent}, c.id != ""
}

// Receive takes edits of the server, including the client's own, and ignores duplicates. It returns the change of Text,
// for the editor and its cursors. It may return [ErrGap] or [ErrInvalid], and then changes nothing.
func (c *Client) Receive(edits ...Edit) (change Op, err error) {
	next := *c
	var all, others []Op // all applies to doc, and others applies after sent
	for _, e := range edits {
		if e.Rev < next.doc.Rev {
			continue
		} else if e.Rev > next.doc.Rev {
			return Op{}, fmt.Errorf("%w: got the edit of revision %d at revision %d", ErrGap, e.Rev, next.doc.Rev)
		}
		all = append(all, e.Op)
		next.doc.Rev++
		if next.id != "" && e.ID == next.id {
			next.id, next.sent = "", Op{}
			continue
		}
		others = append(others, e.Op.Transform(next.sent, Right))
		next.sent = next.sent.Transform(e.Op, Left) // edit by edit, to order insertions as the server does
	}
	if next.doc.Text, err = compose(all).Apply(c.doc.Text); err != nil {
		return Op{}, err
	}
	change = compose(others)
	next.unsent, change = c.unsent.Transform(change, Left), change.Transform(c.unsent, Right)
	if next.text, err = change.Apply(c.text); err != nil {
		return Op{}, err
	}
	*c = next
	return change, nil
}

// compose joins ops by halves, because joining them one by one takes quadratic time.
func compose(ops []Op) Op {
	switch len(ops) {
	case 0:
		return Op{}
	case 1:
		return ops[0]
	}
	return compose(ops[:len(ops)/2]).Compose(compose(ops[len(ops)/2:]))
}

// Draft is the local work before [Client.Reload], to show to the user or for a three-way merge.
type Draft struct {
	Base string `json:"base"` // the last text that was received from the server
	Sent Op     `json:"sent"` // the edit that was in flight, as a change of Base
	Text string `json:"text"` // Base with all local edits

	// Missing restores Sent in the client's new text. It is empty unless the server's text seems unchanged at the places of Sent.
	// Sent was then probably lost, or undone by others. After [ErrBehind], pass Missing to [Client.Edit] before any other change.
	Missing Op `json:"missing"`
}

// Reload continues from the server's whole text, after [ErrBehind] or a refused edit. It keeps the unsent edit, and places
// it by comparing the texts, which may fail in repetitive text. Invalid UTF-8 gives [ErrInvalid] and changes nothing.
// With two other errors Reload does all its work, but the user must compare Text with Draft.Text:
//   - [coterie.ErrUnknownOutcome]: an edit was in flight. It is not sent again, because it may have been applied. See Draft.Missing.
//   - [ErrConflict]: an insertion may be misplaced, and a deletion may be incomplete or hit equal characters of others.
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
	if c.id != "" {
		// Among equal characters an applied edit may appear at another place, so the distances must also show the loss.
		if ifLost, d := compare(c.doc.Text, doc.Text); d < distance && !touches(c.sent, ifLost) {
			whole, _ := c.sent.Compose(c.unsent).Transform(ifLost, Left).Apply(doc.Text)
			draft.Missing, _ = compare(text, whole)
		}
		err = fmt.Errorf("ot: %w for edit %s; check whether the text has Draft.Sent", coterie.ErrUnknownOutcome, c.id)
	} else if touches(c.unsent, others) {
		err = ErrConflict
	}
	*c = Client{doc: doc, unsent: unsent, text: text}
	return draft, err
}

// touches reports whether a change of a overlaps a change of b, or is close to it.
func touches(a, b Op) bool {
	const margin = 2 // so few code points often match by chance
	for len(a.parts) > 0 && len(b.parts) > 0 {
		if b.at < a.at && a.parts[0].kind != skip { // advance the earlier Op, up to its next change
			a, b = b, a
		}
		p := a.parts[0]
		if p.kind != insert {
			a.at += p.n
		}
		if p.kind != skip && a.at+margin >= b.at {
			return true
		}
		a.parts = a.parts[1:]
	}
	return false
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

// diff adds a change between two texts. It splits them at a passage that each has once. The passage is not near an end
// of from, so the depth is logarithmic. A shortest change would take quadratic time.
func (b *builder) diff(from, to []rune) {
	head, tail := 0, 0
	for ; len(from) > 0 && len(to) > 0 && from[0] == to[0]; head++ {
		from, to = from[1:], to[1:]
	}
	for ; len(from) > 0 && len(to) > 0 && from[len(from)-1] == to[len(to)-1]; tail++ {
		from, to = from[:len(from)-1], to[:len(to)-1]
	}
	b.add(part{skip, head, ""})
	defer b.add(part{skip, tail, ""})
	before, after := string(from), string(to)
	for _, passage := range []int{32, 16, 8, 4} {
		for _, eighths := range []int{4, 3, 5, 2, 6, 1, 7} {
			i := (len(from) - passage) * eighths / 8
			if i <= 0 {
				break
			}
			if anchor := string(from[i : i+passage]); strings.Count(after, anchor) == 1 && strings.Count(before, anchor) == 1 {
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
