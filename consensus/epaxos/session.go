package epaxos

import (
	"bytes"
	"cmp"
	"io"
	"slices"

	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// results holds the results of one member's sessions, as long as that member may propose their commands again. Only the
// batches of that member change it. They execute in the same order everywhere, so sessions cause no conflicts.
type results struct {
	incarnation uint64
	kept        []keptResult // sorted by id
}

type keptResult struct {
	id     uint64
	result []byte
}

func (r *results) search(id uint64) (int, bool) {
	return slices.BinarySearchFunc(r.kept, id, func(k keptResult, id uint64) int { return cmp.Compare(k.id, id) })
}

// release deletes the results that the owner of a batch does not need any more.
func (r *results) release(b *batch) {
	if b.incarnation != r.incarnation {
		*r = results{incarnation: b.incarnation}
	}
	i, _ := r.search(b.oldest)
	clear(r.kept[:i])
	r.kept = r.kept[i:]
}

func (r *results) applyOnce(machine *replica.Machine, unique uint64, command Command) []byte {
	i, found := r.search(command.ID)
	if found {
		return bytes.Clone(r.kept[i].result)
	}
	result := machine.ApplyUnordered(unique, command.Data)
	r.kept = slices.Insert(r.kept, i, keptResult{command.ID, bytes.Clone(result)})
	return result
}

// encodeSessions returns the beginning of a snapshot: the format, a length of 8 bytes, and the results of each member.
func encodeSessions(members []results) []byte {
	var b []byte
	for _, r := range members {
		b = wire.AppendUvarint(wire.AppendUvarint(b, r.incarnation), uint64(len(r.kept)))
		for _, k := range r.kept {
			b = wire.AppendBytes(wire.AppendUvarint(b, k.id), k.result)
		}
	}
	return append(wire.AppendUint64([]byte{part.Format}, uint64(len(b))), b...)
}

func readSessions(in io.Reader, members int) ([]results, error) {
	var header [9]byte
	if _, err := io.ReadFull(in, header[:]); err != nil {
		return nil, err
	}
	r, err := part.Open("epaxos snapshot", header[:])
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(in, int64(r.Uint64())))
	if err != nil {
		return nil, err
	}
	r = wire.NewReader(body)
	all := make([]results, members)
	for i := range all {
		all[i].incarnation = r.Uvarint()
		for range r.Count(2) {
			all[i].kept = append(all[i].kept, keptResult{r.Uvarint(), r.Bytes()})
		}
	}
	return all, r.Done()
}
