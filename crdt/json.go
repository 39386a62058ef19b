package crdt

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
)

// jsonArray returns the elements of a sequence as a JSON array.
func jsonArray[E any](all iter.Seq[E]) ([]byte, error) {
	var parts [][]byte
	for e := range all {
		p, err := json.Marshal(e)
		if err != nil {
			return nil, err
		}
		parts = append(parts, p)
	}
	return joinSorted('[', parts, ']'), nil
}

// jsonObject returns the keys and values of a sequence as a JSON object.
func jsonObject(all iter.Seq2[any, any]) ([]byte, error) {
	var parts [][]byte
	for key, v := range all {
		name, err := json.Marshal(key)
		if err != nil {
			return nil, err
		}
		if len(name) == 0 || name[0] != '"' {
			name, _ = json.Marshal(string(name))
		}
		value, err := json.Marshal(v)
		if err != nil {
			return nil, err
		}
		parts = append(parts, fmt.Appendf(nil, "%s:%s", name, value))
	}
	return joinSorted('{', parts, '}'), nil
}

// joinSorted sorts the parts by their bytes, so that equal states have equal JSON.
func joinSorted(opening byte, parts [][]byte, closing byte) []byte {
	slices.SortFunc(parts, bytes.Compare)
	return slices.Concat([]byte{opening}, bytes.Join(parts, []byte{','}), []byte{closing})
}
