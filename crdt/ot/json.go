package ot

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf8"

	"github.com/coterie-go/coterie/internal/wire"
)

// MarshalJSON returns the form of ot-text-unicode, such as [5," world",{"d":2}].
func (o Op) MarshalJSON() ([]byte, error) {
	list := []any{}
	for p := range o.all {
		var v any = p.n
		if p.text != "" {
			v = p.text
		}
		if p.kind == remove {
			v = map[string]any{"d": v}
		}
		list = append(list, v)
	}
	b, err := appendJSON(nil, list)
	return b, cmp.Or(o.err(), err)
}

// escapes matches an escaped backslash, a surrogate pair, or half a pair. Only the half has six bytes.
var escapes = regexp.MustCompile(`(?i)\\(?:\\|ud[89ab]..\\ud[c-f]..|ud[89a-f]..)`)

// UnmarshalJSON reads the form of ot-text-unicode. As in that package, {"d":"ab"} deletes any two code points.
// Malformed input gives [ErrInvalid] and leaves o unchanged.
func (o *Op) UnmarshalJSON(data []byte) error {
	valid := utf8.Valid(data) // encoding/json would silently substitute U+FFFD
	for _, escape := range escapes.FindAll(data, -1) {
		valid = valid && len(escape) != 6
	}
	var list []any
	if !valid || json.Unmarshal(data, &list) != nil || list == nil {
		return fmt.Errorf("%w: an op must be a JSON array in UTF-8, without half a surrogate pair", ErrInvalid)
	}
	var b builder
	for i, v := range list {
		var p part
		if m, ok := v.(map[string]any); ok && len(m) == 1 {
			p.kind, v = remove, m["d"]
		}
		if s, ok := v.(string); ok {
			p = part{cmp.Or(p.kind, insert), utf8.RuneCountInString(s), s}
		} else if f, _ := v.(float64); f > 0 && f <= maxSpan && f == float64(int(f)) {
			p.n = int(f)
		}
		if p.n == 0 || p.kind == skip && (i == len(list)-1 || i > 0 && b.parts[len(b.parts)-1].kind == skip) {
			return fmt.Errorf("%w: element %d of the op is empty, out of range, of an unknown type, or a needless skip", ErrInvalid, i)
		}
		b.add(p)
	}
	op := b.finish()
	if op.err() == nil {
		*o = op
	}
	return op.err()
}

// UnmarshalJSON requires "id", "rev" and "op", so that a misspelled field is not taken for revision 0 or for an empty Op.
func (e *Edit) UnmarshalJSON(data []byte) error {
	edit, base, err := unmarshalEdit[uint64](data)
	if err != nil {
		return err
	}
	*e = edit
	e.BaseSum = base
	return nil
}

func unmarshalEdit[Sum any](data []byte) (e Edit, base Sum, err error) {
	var in struct {
		ID      string
		Rev     *uint64
		Op      *Op
		BaseSum Sum
	}
	if err := json.Unmarshal(data, &in); errors.Is(err, ErrInvalid) {
		return e, base, err
	} else if err != nil {
		return e, base, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if in.Rev == nil || in.Op == nil || !validID(in.ID) {
		return e, base, errFields
	}
	return Edit{ID: in.ID, Rev: *in.Rev, Op: *in.Op}, in.BaseSum, nil
}

// appendJSON does not escape HTML, which would take six bytes for each angle bracket.
func appendJSON(b []byte, v any) ([]byte, error) {
	buf := bytes.NewBuffer(b)
	enc := json.NewEncoder(buf)
	enc.SetEscapeHTML(false)
	err := enc.Encode(v)
	return bytes.TrimSpace(buf.Bytes()), err
}

// The first byte of commands, queries, answers and snapshots. JSON follows it.
const (
	format         = 1
	upgradedFormat = 2 // only upgradeCommand, and the snapshots after it
)

func encode(v any) ([]byte, error) { return appendJSON([]byte{format}, v) }

func decode(b []byte, what string, v any) error { return decodeUpTo(format, b, what, v) }

func decodeUpTo(newest byte, b []byte, what string, v any) error {
	r := wire.NewReader(b)
	if _, err := r.Format(newest, "ot", what); err != nil {
		return err
	}
	if err := json.Unmarshal(r.Rest(), v); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrInvalid, what, err)
	}
	return nil
}
