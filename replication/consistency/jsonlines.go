package consistency

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"time"

	"github.com/coterie-go/coterie"
)

// Versions of the format that WriteJSON writes.
const (
	jsonPlain   = 1 // every string is valid UTF-8
	jsonBytes   = 2 // strings are written by keepBytes
	jsonVersion = jsonBytes
)

// jsonHeader is the first line.
type jsonHeader struct {
	Format  string `json:"format"`
	Version int    `json:"version"`
}

const jsonFormat = "coterie history"

var ownPackage = reflect.TypeFor[jsonHeader]().PkgPath()

// jsonOperation is every other line; times are nanoseconds.
type jsonOperation[In, Out any] struct {
	Client  int           `json:"client"`
	Call    time.Duration `json:"call"`
	Return  time.Duration `json:"return,omitempty"`
	Unknown bool          `json:"unknown,omitempty"`
	In      In            `json:"in"`
	Out     *Out          `json:"out,omitempty"`
}

// WriteJSON writes a history as JSON lines: a header, then one line for each operation. Strings keep every byte, also
// where they are not UTF-8; versions before such histories were supported refuse to read them. A type with its own
// MarshalJSON or MarshalText must keep its bytes itself.
func WriteJSON[In, Out any](w io.Writer, h History[In, Out]) error {
	buffered := bufio.NewWriter(w)
	enc := json.NewEncoder(buffered)
	version := jsonPlain
	check := func(s string) string {
		if keepBytes(s) != s {
			version = jsonBytes
		}
		return s
	}
	for i := range h {
		mapStrings(h[i].In, check)
		mapStrings(h[i].Out, check)
	}
	if err := enc.Encode(jsonHeader{jsonFormat, version}); err != nil {
		return err
	}
	for i := range h {
		op := h[i]
		if version == jsonBytes {
			op.In, op.Out = mapStrings(op.In, keepBytes), mapStrings(op.Out, keepBytes)
		}
		line := jsonOperation[In, Out]{
			Client: op.Client, Call: op.Call, Return: op.Return, Unknown: op.Unknown, In: op.In, Out: op.out(),
		}
		if err := enc.Encode(line); err != nil {
			return fmt.Errorf("consistency: operation %d: %w", i, err)
		}
	}
	return buffered.Flush()
}

// ReadJSON reads what WriteJSON wrote. A malformed line is an ErrHistory, a newer format a *coterie.FormatError.
//
// Each operation needs the key "client". Another missing key means zero, and further keys are ignored. But a file that has other
// names for the keys would be judged without its data. So ReadJSON rejects:
//   - a file in which no line has "call", or no line has "in";
//   - an unknown key in a line that lacks "call", "return", "in" or "out", unless another line has both keys;
//   - an unknown key inside "in" or "out", if the type is of this package or if the value would be zero.
//
// A line that is marked "unknown" needs neither "return" nor "out". A [Write] or an [Append] needs no "out".
func ReadJSON[In, Out any](r io.Reader) (History[In, Out], error) {
	var h History[In, Out]
	var keys keyCheck
	version := 0
	err := eachLine(r, func(n int, line []byte) (err error) {
		line = bytes.TrimSpace(line)
		if version == 0 {
			version, err = readHeader(line)
			return err
		}
		if len(line) == 0 {
			return nil
		}
		o, found, err := readOperation[In, Out](line)
		if err != nil {
			return fmt.Errorf("%w: line %d: %w", ErrHistory, n, err)
		}
		keys.add(n, line, found)
		if version == jsonBytes {
			o.In, o.Out = mapStrings(o.In, restoreBytes), mapStrings(o.Out, restoreBytes)
		}
		h = append(h, o)
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case version == 0:
		return nil, fmt.Errorf("%w: the file is empty", ErrHistory)
	}
	if err := keys.err(); err != nil {
		return nil, err
	}
	if err := h.Validate(); err != nil {
		return nil, err
	}
	return h, nil
}

func readOperation[In, Out any](line []byte) (op Operation[In, Out], keys lineKeys, err error) {
	var raw struct {
		Client       *int
		Call, Return *time.Duration
		Unknown      bool
		In, Out      json.RawMessage
	}
	unknownKey, err := decodeJSON(line, &raw)
	if err != nil {
		return op, keys, err
	}
	if raw.Client == nil {
		return op, keys, fmt.Errorf(`an operation without "client": %.60s`, line)
	}
	if unknownKey != nil {
		keys.unknown = unknownKeys(line)
	}
	op = Operation[In, Out]{Client: *raw.Client, Unknown: raw.Unknown}
	if raw.Call != nil {
		op.Call = *raw.Call
	}
	if raw.Return != nil && !raw.Unknown {
		op.Return = *raw.Return
	}
	if raw.In != nil {
		err = readValue("in", raw.In, &op.In)
	}
	if err == nil && raw.Out != nil && !raw.Unknown {
		err = readValue("out", raw.Out, &op.Out)
	}
	keys.has = keySet{keyCall: raw.Call != nil, keyIn: hasValue[In](raw.In), keyReturn: raw.Return != nil, keyOut: hasValue[Out](raw.Out)}
	keys.needs = keySet{keyCall: true, keyIn: true, keyReturn: !raw.Unknown, keyOut: !raw.Unknown && hasOutput[Out](op.In)}
	return op, keys, err
}

// hasValue reports whether a key is present. A null is a value only of a type that encodes as null.
func hasValue[T any](text []byte) bool {
	return text != nil && (string(text) != "null" || encodesAs(new(T), text))
}

// hasOutput reports whether the operation with an input may have an output.
func hasOutput[Out any](in any) bool {
	if access, ok := in.(interface{ onlyWrites() bool }); ok && reflect.TypeOf(in).PkgPath() == ownPackage {
		return !access.onlyWrites()
	}
	return reflect.TypeFor[Out]().Size() > 0
}

func (a Access[V]) onlyWrites() bool { return a.Kind == Write || a.Kind == Append }

// readValue decodes an input or an output. A type of the caller may have lost a field since WriteJSON wrote the value.
func readValue[T any](key string, text []byte, v *T) error {
	unknownKey, err := decodeJSON(text, v)
	if unknownKey != nil && !encodesAs(v, text) {
		t := reflect.TypeFor[T]()
		if t.PkgPath() == ownPackage || t.Size() > 0 && reflect.ValueOf(v).Elem().IsZero() {
			err = unknownKey
		}
	}
	if err != nil {
		return fmt.Errorf("%q: %w", key, err)
	}
	return nil
}

// encodesAs reports whether the value gives the text again, so that nothing was lost. A MarshalJSON may add keys.
func encodesAs(v any, text []byte) bool {
	again, err := json.Marshal(v)
	return err == nil && bytes.Equal(again, text)
}

// decodeJSON is json.Unmarshal. It also reports the first key that the type lacks.
func decodeJSON[T any](text []byte, v *T) (unknownKey, err error) {
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	if unknownKey = strict.Decode(v); unknownKey == nil && strict.InputOffset() == int64(len(text)) {
		return nil, nil
	}
	*v = *new(T)
	if err := json.Unmarshal(text, v); err != nil {
		return nil, err
	}
	return unknownKey, nil
}

// readHeader returns the version of the format.
func readHeader(line []byte) (int, error) {
	var head jsonHeader
	if err := json.Unmarshal(line, &head); err != nil || head.Format != jsonFormat {
		return 0, fmt.Errorf("%w: the first line is not %q", ErrHistory, `{"format":"`+jsonFormat+`","version":1}`)
	}
	switch {
	case head.Version > jsonVersion:
		return 0, &coterie.FormatError{What: "history", Got: byte(min(head.Version, 255)), Max: jsonVersion}
	case head.Version < 1:
		return 0, fmt.Errorf("%w: version %d", ErrHistory, head.Version)
	}
	return head.Version, nil
}
