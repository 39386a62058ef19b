package ot

import (
	"cmp"
	"crypto/rand"
	"fmt"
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

// Edit applies a local change to Text. It may return [ErrInvalid] or coterie.ErrTooLarge, and then changes nothing.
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
	if c.id == "" {
		return Edit{Rev: c.doc.Rev}, false
	}
	return Edit{ID: c.id, Rev: c.doc.Rev, Op: c.sent, BaseSum: sum([]byte(c.doc.Text))}, true
}

// Receive takes edits of the server, including the client's own, and ignores duplicates. It returns the change of Text,
// for the editor and its cursors. It may return [ErrGap], [ErrInvalid], or [ErrBehind] for edits of another text.
// An error changes nothing.
// Its time grows with the number of edits times the number of places that the edit in flight changes.
func (c *Client) Receive(edits ...Edit) (change Op, err error) {
	next := *c
	var all, others []Op // all applies to doc, and others applies after sent
	for _, e := range edits {
		if e.Rev < next.doc.Rev {
			continue
		} else if e.Rev > next.doc.Rev {
			return Op{}, fmt.Errorf("%w: got the edit of revision %d at revision %d", ErrGap, e.Rev, next.doc.Rev)
		}
		if e.Rev == c.doc.Rev { // the later edits build on this edit
			if err := e.checkBase(sum([]byte(c.doc.Text))); err != nil {
				return Op{}, err
			}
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
