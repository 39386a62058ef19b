package consistency

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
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
func ReadJSON[In, Out any](r io.Reader) (History[In, Out], error) {
	var h History[In, Out]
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
		var op struct {
			jsonOperation[In, Out]
			Client *int `json:"client"` // nil if it is missing
		}
		if err := json.Unmarshal(line, &op); err != nil {
			return fmt.Errorf("%w: line %d: %w", ErrHistory, n, err)
		}
		if op.Client == nil {
			return fmt.Errorf(`%w: line %d: an operation without "client": %.60s`, ErrHistory, n, line)
		}
		o := Operation[In, Out]{Client: *op.Client, Call: op.Call, Return: op.Return, Unknown: op.Unknown, In: op.In}
		switch {
		case op.Out != nil && !op.Unknown:
			o.Out = *op.Out
		case op.Unknown:
			o.Return = 0
		}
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
	if err := h.Validate(); err != nil {
		return nil, err
	}
	return h, nil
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
