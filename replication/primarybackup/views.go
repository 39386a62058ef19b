package primarybackup

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/views"
)

// Change asks a master to replace a group's view.
type Change struct {
	Group string     // a Node sets its Config.Group here
	Prev  uint64     // epoch of the view that is to be replaced, 0 for none: if it is another, nothing happens
	View  View       // with a later Epoch
	Seals []Position // the positions of nodes that have promised to obey the old epoch no more; needed for another primary
	// Prepared says that the primary, which stays, has ensured that all acknowledged writes are where the view requires
	// them. Only the primary's Core can do so. Without Prepared, the primary must stay with the same mode, and with
	// backups that it had before.
	Prepared bool
	// Force makes the master accept a view even if writes are lost: an operator's last resort.
	Force bool
}

// Views is a master's state machine: the current view of every group. Run it on any coterie.Replica, such as a
// consensus/raft Node, and give that to Config.Master. It rejects a change that could lose acknowledged writes. A new
// primary must be of the current group, and no node that sealed may have more entries. Enough nodes must have sealed.
//
// The zero value is ready to use. Like every coterie.StateMachine it is called by one goroutine.
type Views struct {
	groups map[string]View
}

var _ coterie.StateMachine = (*Views)(nil)

// viewsFormat begins every command, query, response and snapshot.
const viewsFormat = 1

// Apply takes a Change. The response holds the view that is then in force, and the reason if the change was rejected.
func (s *Views) Apply(e coterie.Entry) []byte {
	c, err := decodeChange(e.Command)
	if err == nil {
		err = s.change(&c)
	}
	b := []byte{viewsFormat}
	reason := ""
	if err != nil {
		reason = err.Error()
	}
	b = wire.AppendString(b, reason)
	v := s.groups[c.Group]
	return appendView(b, &v)
}

func (s *Views) change(c *Change) error {
	have := s.groups[c.Group]
	v := c.View.sorted()
	if have.Epoch > 0 && v.equal(&have) {
		return nil // the same again: the response was lost
	}
	switch {
	case c.Prev != have.Epoch:
		return fmt.Errorf("the view is of epoch %d, not %d", have.Epoch, c.Prev)
	case v.Epoch <= have.Epoch:
		return fmt.Errorf("epoch %d is not after %d", v.Epoch, have.Epoch)
	}
	if have.Epoch > 0 && !c.Force {
		if err := c.safe(&have, &v); err != nil {
			return err
		}
	}
	if s.groups == nil {
		s.groups = map[string]View{}
	}
	s.groups[c.Group] = v
	return nil
}

// safe returns an error that says how acknowledged writes might be lost.
func (c *Change) safe(have, v *View) error {
	if v.Primary == have.Primary && c.Prepared {
		return nil
	}
	if !have.counts(v.Primary) {
		return fmt.Errorf("%s is not of the group of epoch %d", v.Primary, have.Epoch)
	}
	if v.Mode != have.Mode || v.Acks != have.Acks {
		return errors.New("the mode changes, and the primary has not prepared it")
	}
	for _, id := range v.Backups {
		if !have.counts(id) {
			return fmt.Errorf("%s is not of the group of epoch %d", id, have.Epoch)
		}
	}
	if have.Mode == SemiSync && len(v.Backups) != len(have.Backups) {
		return errors.New("the group changes, and the primary has not prepared it")
	}
	if v.Primary == have.Primary {
		return nil
	}
	return c.sealed(have, v)
}

// sealed returns an error that says which seals another primary lacks.
func (c *Change) sealed(have, v *View) error {
	var chosen *Position
	sealed := map[coterie.NodeID]bool{}
	for i := range c.Seals {
		p := &c.Seals[i]
		if p.Epoch <= have.Epoch || p.Epoch > v.Epoch || !have.counts(p.Node) {
			return fmt.Errorf("the seal of %s for epoch %d does not count", p.Node, p.Epoch)
		}
		sealed[p.Node] = true
		if p.Node == v.Primary {
			chosen = p
		}
	}
	switch {
	case chosen == nil:
		return fmt.Errorf("%s has not sealed", v.Primary)
	case len(sealed) < have.seals():
		return fmt.Errorf("%d have sealed, %d must", len(sealed), have.seals())
	}
	for _, p := range c.Seals {
		if chosen.behind(p) {
			return fmt.Errorf("%s has more than %s", p.Node, v.Primary)
		}
	}
	return nil
}

// Query answers a group's name with its view.
func (s *Views) Query(query []byte) ([]byte, error) {
	r := wire.NewReader(query)
	_ = checkFormat(&r, "primarybackup query") // a newer query counts as malformed
	group := r.String()
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("primarybackup: query: %w", err)
	}
	v := s.groups[group]
	return appendView(wire.AppendString([]byte{viewsFormat}, ""), &v), nil
}

// Snapshot freezes the views.
func (s *Views) Snapshot() (write func(io.Writer) error, err error) {
	b := wire.AppendUvarint([]byte{viewsFormat}, uint64(len(s.groups)))
	for _, group := range slices.Sorted(maps.Keys(s.groups)) {
		v := s.groups[group]
		b = appendView(wire.AppendString(b, group), &v)
	}
	return views.Snapshot(b), nil
}

// MachineKind returns "primarybackup.Views": see consensus.Kinded.
func (*Views) MachineKind() string { return "primarybackup.Views" }

// Restore replaces the views by the views of a snapshot.
func (s *Views) Restore(from io.Reader) error {
	b, err := io.ReadAll(from)
	if err != nil {
		return fmt.Errorf("primarybackup: views: %w", err)
	}
	r := wire.NewReader(b)
	if err := checkFormat(&r, "primarybackup views"); err != nil {
		return err
	}
	groups := map[string]View{}
	for range r.Count(8) {
		group := r.String()
		groups[group] = readView(&r)
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("primarybackup: views: %w", err)
	}
	s.groups = groups
	return nil
}

// checkFormat reads the format byte, and fails r for any other format. It also returns an error for a newer format.
func checkFormat(r *wire.Reader, what string) error {
	head := *r
	if f := r.Byte(); f != viewsFormat {
		r.Fail("%s of format %d", what, f)
	}
	_, err := head.Format(viewsFormat, what)
	return err
}

func (c *Change) encode() []byte {
	b := wire.AppendString([]byte{viewsFormat}, c.Group)
	b = wire.AppendUvarint(b, c.Prev)
	b = appendView(b, &c.View)
	b = wire.AppendBool(wire.AppendBool(b, c.Prepared), c.Force)
	b = wire.AppendUvarint(b, uint64(len(c.Seals)))
	for _, p := range c.Seals {
		b = wire.AppendString(b, p.Node)
		b = wire.AppendUvarint(b, p.Epoch)
		b = appendTerm(b, p.Term)
		b = wire.AppendUvarint(b, p.Index)
	}
	return b
}

func decodeChange(command []byte) (Change, error) {
	r := wire.NewReader(command)
	if err := checkFormat(&r, "primarybackup change"); err != nil {
		return Change{}, err
	}
	c := Change{Group: r.String(), Prev: r.Uvarint(), View: readView(&r), Prepared: r.Bool(), Force: r.Bool()}
	for range r.Count(5) {
		c.Seals = append(c.Seals, Position{Node: coterie.NodeID(r.String()), Epoch: r.Uvarint(), Term: readTerm(&r), Index: r.Uvarint()})
	}
	if c.View.Epoch == 0 {
		r.Fail("no view")
	}
	if err := r.Done(); err != nil {
		return Change{}, fmt.Errorf("primarybackup: change: %w", err)
	}
	return c, nil
}

// decodeResponse reads a response of Apply or Query.
func decodeResponse(response []byte) (reason string, v View, err error) {
	r := wire.NewReader(response)
	if err := checkFormat(&r, "primarybackup answer of a master"); err != nil {
		return "", View{}, err
	}
	reason, v = r.String(), readView(&r)
	if err := r.Done(); err != nil {
		return "", View{}, fmt.Errorf("primarybackup: response of a master: %w", err)
	}
	return reason, v, nil
}
