package abd

import (
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
)

// compactBytes is the least size of obsolete records that causes a compaction. It holds four values of the default
// Config.MaxValue, so that a long value is not saved twice at each write.
const compactBytes = 4 << 20

// answerQuery reports this server's register. The report leaves only when the register is on disk. A read that finds
// the same value at a whole quorum relies on all its servers to keep it.
func (c *Core) answerQuery(from coterie.NodeID, m message) {
	if !c.mayReport() {
		c.askWitnesses()
		return // it may have had a newer one
	}
	r := c.registers[m.key]
	if !m.wantValue {
		r.value = nil
	}
	c.out.Send(from, message{kind: msgReport, round: m.round, register: r}.encode())
}

// store saves the register if it is newer, and acknowledges it when it is on disk. It also acknowledges an older
// register, because the saved one is at least as new.
func (c *Core) store(from coterie.NodeID, m message) {
	if m.at.after(c.registers[m.key].at) {
		c.save(m.key, m.register)
	}
	c.out.Send(from, message{kind: msgStored, round: m.round}.encode())
}

// save stores the register and its record. The stored value is a part of the record, so that the received payload can
// be freed.
func (c *Core) save(key string, r register) {
	record := encodeRecord(key, r)
	if r.value != nil {
		r.value = record[len(record)-len(r.value):]
	}
	c.replace(key, r)
	c.out.Save(record)
	if c.compactionDue() {
		c.compact()
	}
}

// replace counts the record of a newer register, which makes the previous record of its key obsolete. Overwriting a long
// value therefore frees the disk soon. New keys alone cause no compaction.
func (c *Core) replace(key string, r register) {
	obsolete := 0
	if previous, ok := c.registers[key]; ok {
		obsolete = recordSize(key, previous)
	}
	c.journal.Add(obsolete)
	c.journal.State += int64(recordSize(key, r) - obsolete)
	c.registers[key] = r
}

func (c *Core) compactionDue() bool {
	scaled := c.journal
	scaled.Bytes = int64(c.compactionScale * float64(scaled.Bytes))
	records := int(c.compactionScale * float64(1024+4*len(c.registers)))
	return scaled.Due(compaction.Spacing{Bytes: compactBytes, Entries: records + 1})
}

// compact saves every register again and releases all older records. All servers store the same registers.
// Random intervals keep them from compacting at the same time.
func (c *Core) compact() {
	for _, key := range slices.Sorted(maps.Keys(c.registers)) {
		c.out.Save(encodeRecord(key, c.registers[key]))
	}
	c.journal.Entries, c.journal.Bytes = len(c.registers), 0
	c.saveDirectory()
	c.out.Keep(c.journal.Entries)
	c.compactionScale = 1 - c.chance.Float64()/4
}

// Replay restores a register that this server saved. Records that compact has released may still come, and change
// nothing.
func (c *Core) Replay(record []byte) error {
	if isDirectory(record) {
		return c.replayDirectory(record)
	}
	key, r, err := decodeRecord(record)
	if err != nil {
		return err
	}
	if r.at.after(c.registers[key].at) {
		c.replace(key, r)
	} else {
		c.journal.Add(len(record))
	}
	return c.checkSystem()
}
