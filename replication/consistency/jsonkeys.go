package consistency

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// The keys that a line of JSON may leave out.
const (
	keyCall = iota
	keyIn
	keyReturn
	keyOut
)

var keyNames = [...]string{keyCall: "call", keyIn: "in", keyReturn: "return", keyOut: "out"}

type keySet [len(keyNames)]bool

// lineKeys describes the keys of one line.
type lineKeys struct {
	has, needs keySet
	unknown    []string
}

// unknownKeys returns the further keys of a valid line, in the order of the line.
func unknownKeys(line []byte) (unknown []string) {
	object := json.NewDecoder(bytes.NewReader(line))
	_, err := object.Token() // the opening brace
	for err == nil && object.More() {
		token, _ := object.Token() // Decode repeats an error
		name, _ := token.(string)
		if lower := strings.ToLower(name); lower != "client" && lower != "unknown" && !slices.Contains(keyNames[:], lower) {
			unknown = append(unknown, name)
		}
		err = object.Decode(new(json.RawMessage))
	}
	return unknown
}

// keyCheck tells a recorder's note, such as "node", from another name for a key, such as "output". One line cannot show the
// difference, but the file can: a note also stands beside the key, and another name never does. The zero value is ready.
type keyCheck struct {
	together map[keyPair]bool // whether a line has both keys; false for a doubt
	doubts   []doubt          // in the order of their lines
}

// keyPair is a known key and an unknown key. Without the unknown key it stands for the known key alone.
type keyPair struct {
	known   int
	unknown string
}

// doubt is the first line that lacks the known key of a pair.
type doubt struct {
	keyPair
	number int
	text   string // the beginning of the line
}

func (c *keyCheck) add(number int, line []byte, keys lineKeys) {
	if c.together == nil {
		c.together = map[keyPair]bool{}
	}
	note := func(pair keyPair) {
		switch _, met := c.together[pair]; {
		case keys.has[pair.known]:
			c.together[pair] = true
		case keys.needs[pair.known] && !met:
			c.together[pair] = false
			c.doubts = append(c.doubts, doubt{pair, number, fmt.Sprintf("%.60s", line)})
		}
	}
	for known := range keyNames {
		for _, unknown := range keys.unknown {
			note(keyPair{known, unknown})
		}
	}
	note(keyPair{known: keyCall})
	note(keyPair{known: keyIn})
}

// err returns the first doubt that no line of the file has settled.
func (c *keyCheck) err() error {
	for _, d := range c.doubts {
		if c.together[d.keyPair] {
			continue
		}
		beside := ""
		if d.unknown != "" {
			beside = fmt.Sprintf(" (json: unknown field %.40q)", d.unknown)
		}
		return fmt.Errorf("%w: line %d: an operation without %q%s: %s", ErrHistory, d.number, keyNames[d.known], beside, d.text)
	}
	return nil
}
