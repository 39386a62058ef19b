package consensustest

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
)

// state is the replicated part of a store.
type state struct {
	Values map[string][]byte
	Stack  []string
	Puts   int       `json:",omitempty"`
	Due    time.Time `json:",omitzero"`
}

// store has the commands "key=value", "-key", "push:word", "pop" and "timer". Its quirk is one mistake, or one unusual habit.
type store struct {
	state
	quirk    string
	buffer   []byte
	cache    map[string][]byte // responses by key
	started  time.Time
	deadline time.Time // a copy of Due
}

// inMemory returns the Config of a store. Later commands overwrite the early values, so the last state alone shows few mistakes.
func inMemory(quirk string) Config {
	shared := map[string][]byte{}
	return Config{
		New: func() coterie.StateMachine {
			s := &store{state: state{Values: map[string][]byte{}}, quirk: quirk, cache: map[string][]byte{}, started: time.Now()}
			switch quirk {
			case "shared map":
				s.Values = shared
			case "shared map that New clears":
				clear(shared)
				s.Values = shared
			}
			return s
		},
		Commands: bytes.Fields([]byte("a=1 b=2 timer push:x a=3 c=4 pop push:y d=5 e=6 f=7 -c pop a=8 b=9")),
		Queries:  append(bytes.Fields([]byte("a b c stack puts")), nil),
	}
}

func (s *store) Apply(e coterie.Entry) []byte {
	if !e.Time.Before(s.Due) && s.quirk != "deadline stays" {
		s.Due = time.Time{}
		s.deadline = s.Due
	}
	clear(s.cache)
	command := string(e.Command)
	key, value, isPut := strings.Cut(command, "=")
	switch {
	case isPut:
		s.put(key, value)
	case strings.HasPrefix(command, "-"):
		delete(s.Values, command[1:])
	case strings.HasPrefix(command, "push:"):
		s.Stack = append(s.Stack, command)
	case command == "pop":
		s.Stack = s.Stack[:max(len(s.Stack)-1, 0)]
	case command == "timer":
		s.Due = e.Time.Add(1500 * time.Millisecond)
		s.deadline = s.Due
	}
	return s.result(e)
}

func (s *store) put(key, value string) {
	s.Puts++
	if s.quirk == "shallow snapshot" {
		s.Values[key] = append(s.Values[key][:0], value...)
		return
	}
	s.Values[key] = []byte(value)
}

func (s *store) result(e coterie.Entry) []byte {
	switch s.quirk {
	case "result in map order":
		return fmt.Append(nil, slices.Collect(maps.Keys(s.Values)))
	case "random result":
		return fmt.Append(nil, rand.Uint64())
	case "wall clock":
		return fmt.Append(nil, time.Now().Before(s.started.Add(time.Hour)))
	case "reused result":
		s.buffer = append(s.buffer[:0], byte(len(s.Stack)))
		return s.buffer
	case "changed command":
		clear(e.Command)
	case "command as result":
		return e.Command
	}
	return nil
}

func (s *store) Deadline() time.Time { return s.deadline }

func (s *store) Query(query []byte) ([]byte, error) {
	switch string(query) {
	case "":
		return nil, errors.New("store: empty query")
	case "puts":
		return fmt.Append(nil, s.Puts), nil
	case "stack":
		return fmt.Append(nil, s.Stack), nil
	}
	value := s.Values[string(query)]
	switch s.quirk {
	case "query that counts":
		s.Puts++
	case "response in map order":
		return fmt.Append(nil, slices.Collect(maps.Keys(s.Values))), nil
	case "reused response":
		s.buffer = append(s.buffer[:0], value...)
		return s.buffer, nil
	case "old cache":
		if _, cached := s.cache[string(query)]; !cached {
			s.cache[string(query)] = value
		}
		return s.cache[string(query)], nil
	case "response without a copy":
		return value, nil
	}
	return bytes.Clone(value), nil
}

func (s *store) Snapshot() (func(io.Writer) error, error) {
	frozen := s.state
	frozen.Values = maps.Clone(s.Values) // enough if put replaces each value
	frozen.Stack = slices.Clone(s.Stack)
	switch s.quirk {
	case "live map":
		frozen.Values = s.Values
	case "live slice":
		frozen.Stack = s.Stack
	case "dropped field":
		frozen.Puts = 0
	case "snapshot takes the map":
		s.Values = map[string][]byte{}
	case "no function":
		return nil, nil
	}
	return func(w io.Writer) error {
		if s.quirk == "copy in the function" {
			frozen.Values = maps.Clone(s.Values)
		}
		body, _ := json.Marshal(frozen)
		_, err := w.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(body))), body...))
		if s.quirk == "hidden write error" {
			return nil
		}
		return err
	}, nil
}

func (s *store) Restore(r io.Reader) error {
	var next state
	switch s.quirk {
	case "old keys":
		next.Values = s.Values
	case "old field":
		next.Puts = s.Puts
	}
	body, err := s.read(r)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, &next); err != nil {
		return err
	}
	s.state = next
	if s.quirk != "deadline not rebuilt" {
		s.deadline = s.Due
	}
	return nil
}

// read returns a snapshot without its first two bytes, which hold the length.
func (s *store) read(r io.Reader) ([]byte, error) {
	switch s.quirk {
	case "one Read":
		var length uint16
		if err := binary.Read(r, binary.BigEndian, &length); err != nil {
			return nil, err
		}
		body := make([]byte, length)
		_, err := r.Read(body)
		return body, err
	case "one Read and a panic":
		all := make([]byte, 4096)
		n, _ := r.Read(all)
		return all[2:n], nil
	case "bytes dropped at EOF":
		var all []byte
		for chunk := make([]byte, 16); ; {
			n, err := r.Read(chunk)
			if err != nil {
				return all[2:], nil
			}
			all = append(all, chunk[:n]...)
		}
	case "empty Read":
		if _, err := r.Read(nil); err != nil {
			return nil, err
		}
	}
	all, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	return all[2:], nil
}
