package dump

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
)

// chain reads dumps in a row, and lets Merge read them side by side.
type chain struct {
	io.Reader
	dumps []io.Reader
}

// NewChain returns a reader of a full dump and the dumps of later changes.
func NewChain(dumps []io.Reader) io.Reader { return chain{io.MultiReader(dumps...), dumps} }

// Item is the kind of an element of a frame.
type Item int

// The kinds of items. In one dump the keys of values rise, and no deletion follows a value with a greater key.
const (
	Value    Item = iota
	Deletion      // deletes a key of the earlier dumps
	Other         // has no key; only the items of the newest dump count
)

// Merge returns one full dump with the final state of an unread chain from [NewChain]. So a target never holds
// overwritten or deleted values. Merge holds one frame of each dump, and the deleted keys. It returns any other reader
// unchanged. The function item reads one item of a frame.
func Merge(r io.Reader, kind string, item func(frame *wire.Reader) (key []byte, is Item)) io.Reader {
	c, ok := r.(chain)
	if !ok || len(c.dumps) < 2 {
		return r
	}
	m := &merger{item: item, newest: len(c.dumps) - 1, deleted: map[string]int{}}
	m.err = m.start(c.dumps, kind)
	return m
}

type merger struct {
	item    func(*wire.Reader) ([]byte, Item)
	newest  int            // the number of the last dump
	cursors []*cursor      // sorted by compare
	deleted map[string]int // the newest dump that has deleted a key
	frame   []byte         // the items that are not yet in out
	out     bytes.Buffer
	err     error // follows out
}

// cursor stands at a value of one dump.
type cursor struct {
	number     int
	in         *bufio.Reader
	frame      []byte
	rest       wire.Reader // the unread part of the frame
	key, value []byte      // value is the whole item
}

// compare puts the least key first, and for one key the newest dump.
func compare(a, b *cursor) int { return cmp.Or(bytes.Compare(a.key, b.key), b.number-a.number) }

func (m *merger) start(dumps []io.Reader, kind string) (err error) {
	var h Header
	for i, dump := range dumps {
		c := &cursor{number: i, in: buffered(dump)}
		if h, err = readHeader(c.in, Header{Kind: kind, Since: h.Through}); err != nil {
			return err
		}
		if err := m.advance(c); err != nil {
			return err
		}
	}
	m.out.Write(wire.AppendBytes(nil, Header{Kind: kind, Through: h.Through}.encode()))
	return nil
}

// advance moves a cursor to its next value, and puts it among the cursors unless its dump has ended.
func (m *merger) advance(c *cursor) (err error) {
	for {
		if c.rest.Len() == 0 {
			if c.frame, err = readFrame(c.in, c.frame[:0]); err != nil {
				return err
			}
			if len(c.frame) == 0 {
				return c.end()
			}
			c.rest = wire.NewReader(c.frame)
		}
		begin := len(c.frame) - c.rest.Len()
		key, is := m.item(&c.rest)
		switch item := c.frame[begin : len(c.frame)-c.rest.Len()]; {
		case c.rest.Err() != nil:
			return c.rest.Err()
		case is == Deletion:
			m.deleted[string(key)] = max(m.deleted[string(key)], c.number)
		case is == Other && c.number == m.newest:
			m.frame = append(m.frame, item...)
		case is == Value && c.value != nil && bytes.Compare(key, c.key) <= 0:
			return fmt.Errorf("%w: key %.40q is out of order", wire.ErrMalformed, key)
		case is == Value:
			c.key, c.value = append(c.key[:0], key...), item
			i, _ := slices.BinarySearchFunc(m.cursors, c, compare)
			m.cursors = slices.Insert(m.cursors, i, c)
			return nil
		}
	}
}

func (c *cursor) end() error {
	switch _, err := c.in.ReadByte(); {
	case err == nil:
		return fmt.Errorf("%w: bytes follow the end of a backup", wire.ErrMalformed)
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}

func (m *merger) Read(p []byte) (int, error) {
	if m.out.Len() == 0 && m.err == nil {
		m.err = m.fill()
	}
	if m.out.Len() == 0 {
		return 0, m.err
	}
	return m.out.Read(p)
}

// fill puts the next frame into out. It returns io.EOF with the last frame.
func (m *merger) fill() error {
	var key []byte
	for len(m.cursors) > 0 && len(m.frame) < FrameBytes {
		newest := m.cursors[0]
		if key = append(key[:0], newest.key...); m.deleted[string(key)] <= newest.number {
			m.frame = append(m.frame, newest.value...)
		}
		for len(m.cursors) > 0 && bytes.Equal(m.cursors[0].key, key) {
			c := m.cursors[0]
			m.cursors = slices.Delete(m.cursors, 0, 1)
			if err := m.advance(c); err != nil {
				return err
			}
		}
		delete(m.deleted, string(key))
	}
	_, _ = frameWriter{&m.out}.Write(m.frame)
	if m.frame = m.frame[:0]; len(m.cursors) > 0 {
		return nil
	}
	m.out.WriteByte(0)
	return io.EOF
}
