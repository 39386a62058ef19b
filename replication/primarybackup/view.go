package primarybackup

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/views"
)

// Mode says where a write must be durable before it is acknowledged.
type Mode uint8

// The modes.
const (
	Sync     Mode = iota // on the primary and all backups of the view
	SemiSync             // on the primary and any View.Acks backups
	Async                // on the primary; the backups may lack as much as Config.Window
)

// String returns "sync", "semisync" or "async".
func (m Mode) String() string {
	switch m {
	case Sync:
		return "sync"
	case SemiSync:
		return "semisync"
	case Async:
		return "async"
	}
	return fmt.Sprintf("mode(%d)", uint8(m))
}

// maxMembers bounds a view.
const maxMembers = 64

// View assigns the roles of one epoch: primary, backups and learners. The zero View means that there is none.
type View struct {
	Epoch    uint64           // from 1; each is used for one View only
	Primary  coterie.NodeID   // orders the commands and acknowledges them
	Backups  []coterie.NodeID // count for acknowledgements, and may be promoted; sorted by Start and the master
	Learners []coterie.NodeID // get the log too, and become backups when they have caught up; sorted likewise
	Mode     Mode             // default Sync
	Acks     int              // in SemiSync, how many backups must have a write: 1 to the number of backups; otherwise 0
	// MinBackups is the least number of backups that remain when dead backups are taken out of the view. Default Acks
	// in SemiSync, otherwise 1. The value -1 stands for 0: a primary may then acknowledge writes alone, and they are
	// lost if its disk is.
	MinBackups int
}

// String is like "epoch 3: a, backups b c, learners d, sync".
func (v View) String() string {
	if v.Epoch == 0 && v.Primary == "" {
		return "no view"
	}
	s := fmt.Sprintf("epoch %d: %s, backups %s", v.Epoch, v.Primary, join(v.Backups))
	if len(v.Learners) > 0 {
		s += ", learners " + join(v.Learners)
	}
	s += ", " + v.Mode.String()
	if v.Mode == SemiSync {
		s += fmt.Sprintf(" %d", v.Acks)
	}
	return s
}

func join(ids []coterie.NodeID) string {
	if len(ids) == 0 {
		return "none"
	}
	var b strings.Builder
	for i, id := range ids {
		if i > 0 {
			b.WriteByte(' ')
		}
		b.WriteString(string(id))
	}
	return b.String()
}

// Check returns an error that names the field that is wrong, but for the Epoch.
func (v View) Check() error {
	members := v.members()
	slices.Sort(members)
	switch {
	case v.Primary == "":
		return errors.New("View.Primary is empty")
	case len(members) > maxMembers:
		return fmt.Errorf("View has %d nodes, over %d", len(members), maxMembers)
	case slices.Contains(members, ""):
		return errors.New("View.Backups or Learners has an empty id")
	case len(slices.Compact(members)) < 1+len(v.Backups)+len(v.Learners):
		return errors.New("View names a node twice")
	case v.Mode > Async:
		return fmt.Errorf("View.Mode is %d", v.Mode)
	case v.Mode == SemiSync && (v.Acks < 1 || v.Acks > len(v.Backups)):
		return fmt.Errorf("View.Acks is %d; with %d backups it must be from 1 to that", v.Acks, len(v.Backups))
	case v.Mode != SemiSync && v.Acks != 0:
		return fmt.Errorf("View.Acks is %d; only SemiSync has it", v.Acks)
	case v.MinBackups < -1 || v.MinBackups > maxMembers:
		return fmt.Errorf("View.MinBackups is %d", v.MinBackups)
	}
	return nil
}

// members lists all nodes, the primary first.
func (v View) members() []coterie.NodeID {
	return slices.Concat([]coterie.NodeID{v.Primary}, v.Backups, v.Learners)
}

func (v View) isBackup(id coterie.NodeID) bool  { return slices.Contains(v.Backups, id) }
func (v View) isLearner(id coterie.NodeID) bool { return slices.Contains(v.Learners, id) }

// counts reports whether a node may be promoted: the primary and the backups are the group whose copies count.
func (v View) counts(id coterie.NodeID) bool { return id == v.Primary || v.isBackup(id) }

// acks is how many backups must have a write before it is acknowledged.
func (v View) acks() int {
	switch v.Mode {
	case Sync:
		return len(v.Backups)
	case SemiSync:
		return v.Acks
	case Async:
	}
	return 0
}

// seals is how many nodes of the group must have promised to obey this epoch no more before a node is promoted. In
// SemiSync so many meet every set of a primary and Acks backups. In Sync every node has every acknowledged write. In
// Async a node that lacks some is within the window. The promise of the promoted node is then enough.
func (v View) seals() int {
	if v.Mode == SemiSync {
		return 1 + len(v.Backups) - v.Acks
	}
	return 1
}

// confirms is how many backups, with the primary itself, meet every set that can depose it.
func (v View) confirms() int { return 1 + len(v.Backups) - v.seals() }

// least is the least number of backups that remain when dead backups are taken out.
func (v View) least() int {
	switch {
	case v.Mode == SemiSync:
		return max(v.MinBackups, v.Acks)
	case v.MinBackups < 0:
		return 0
	case v.MinBackups == 0:
		return 1
	}
	return v.MinBackups
}

// held returns the newest index that enough copies have: the primary, whose log is durable through own, and as many
// backups as the mode requires.
func (v View) held(own uint64, match func(coterie.NodeID) uint64) uint64 {
	k := v.acks()
	if k == 0 {
		return own
	}
	var sorted [maxMembers]uint64 // descending
	n := 0
	for _, id := range v.Backups {
		m := match(id)
		i := n
		for ; i > 0 && sorted[i-1] < m; i-- {
			sorted[i] = sorted[i-1]
		}
		sorted[i] = m
		n++
	}
	return min(own, sorted[k-1])
}

// everywhere returns the newest index that the primary and every backup have.
func (v View) everywhere(own uint64, match func(coterie.NodeID) uint64) uint64 {
	for _, id := range v.Backups {
		own = min(own, match(id))
	}
	return own
}

func (v View) has(id coterie.NodeID) bool { return v.counts(id) || v.isLearner(id) }

// sorted returns a copy whose lists are in order, so that equal views have equal bytes.
func (v View) sorted() View {
	v.Backups, v.Learners = slices.Clone(v.Backups), slices.Clone(v.Learners)
	slices.Sort(v.Backups)
	slices.Sort(v.Learners)
	return v
}

func (v View) equal(w *View) bool {
	return v.Epoch == w.Epoch && v.Primary == w.Primary && slices.Equal(v.Backups, w.Backups) &&
		slices.Equal(v.Learners, w.Learners) && v.Mode == w.Mode && v.Acks == w.Acks && v.MinBackups == w.MinBackups
}

// without returns the list without an id, in a new slice.
func without(ids []coterie.NodeID, id coterie.NodeID) []coterie.NodeID {
	return slices.DeleteFunc(slices.Clone(ids), func(other coterie.NodeID) bool { return other == id })
}

// with returns the list with an id that it lacks, sorted, in a new slice.
func with(ids []coterie.NodeID, id coterie.NodeID) []coterie.NodeID {
	ids = append(slices.Clone(ids), id)
	slices.Sort(ids)
	return ids
}

func appendView(b []byte, v *View) []byte {
	b = wire.AppendUvarint(b, v.Epoch)
	b = wire.AppendString(b, v.Primary)
	b = views.AppendNodes(views.AppendNodes(b, v.Backups), v.Learners)
	b = append(b, byte(v.Mode))
	b = wire.AppendUvarint(b, uint64(v.Acks))
	return wire.AppendVarint(b, int64(v.MinBackups))
}

// readView reads a view, which is the zero View or passes Check.
func readView(r *wire.Reader) View {
	var v View
	v.Epoch = r.Uvarint()
	v.Primary = coterie.NodeID(r.String())
	v.Backups = views.ReadNodes(r, r.Count(1), maxMembers)
	v.Learners = views.ReadNodes(r, r.Count(1), maxMembers)
	v.Mode = Mode(r.Byte())
	v.Acks = r.Int(maxMembers)
	least := r.Varint()
	if least < -1 || least > maxMembers {
		r.Fail("least %d", least)
	}
	v.MinBackups = int(least)
	if r.Err() != nil {
		return View{}
	}
	none := View{}
	if v.equal(&none) {
		return v
	}
	if err := v.Check(); err != nil || v.Epoch == 0 || !slices.IsSorted(v.Backups) || !slices.IsSorted(v.Learners) {
		r.Fail("view %v: %v", v, err)
		return View{}
	}
	return v
}
