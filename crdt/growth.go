package crdt

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/coterie-go/coterie/internal/wire"
)

// growth describes a field of a record that is a register of a struct, or maps that end in such a register.
//
// A label has only a hash of the field's type, and a new field in the struct changes that hash. The hash must stay as it is,
// because stored values have it. So the JSON of a value has to show whether its type is another version of the struct.
type growth struct {
	element reflect.Type
	maps    byte
	layout  func(element string) string // of the whole field
	rivals  []string                    // the layouts of other types with the same JSON: a set in the place of the register, or another key

	mu      sync.Mutex
	renames map[string][]string // the results of headsWith
}

// hasStruct reports whether a layout describes JSON with a struct in it.
func hasStruct(layout string) bool { return strings.Contains(layout, reflect.Struct.String()) }

// growthOf returns nil if the element of a register has no struct in its JSON.
func growthOf(element reflect.Type, layout string) *growth {
	if !hasStruct(layout) {
		return nil
	}
	return &growth{
		element: element, rivals: []string{layoutOf(kindORSet, layout)},
		layout: func(element string) string { return layoutOf(kindMVRegister, element) },
	}
}

// inMap returns the growth of a map, given the layouts of its key and its value.
func (g *growth) inMap(key, value string) *growth {
	if g == nil {
		return nil
	}
	m := &growth{element: g.element, maps: g.maps + 1}
	m.layout = func(element string) string { return layoutOf(kindORMap, key+" "+g.layout(element)) }
	for _, rival := range g.rivals {
		m.rivals = append(m.rivals, layoutOf(kindORMap, key+" "+rival))
	}
	keys := []string{"string", "time", "binary"}
	for k := reflect.Bool; k <= reflect.Float64; k++ {
		keys = append(keys, k.String())
	}
	for _, other := range keys {
		m.rivals = append(m.rivals, layoutOf(kindORMap, other+" "+value))
	}
	return m
}

// explains reports whether a dot with another head of its label holds an older or newer version of the struct.
func (g *growth) explains(head, payload []byte) bool {
	if g == nil {
		return false
	}
	shape := nesting{maps: g.maps}.shape()
	isRival := func(layout string) bool { return bytes.Equal(head, headOf(shape, layout)) }
	if head[0] != shape || slices.ContainsFunc(g.rivals, isRival) {
		return false
	}
	r := wire.NewReader(payload)
	for range g.maps {
		r.Bytes() // a key
	}
	text := r.Rest()
	element := reflect.New(g.element)
	var theirs, ours any
	if json.Unmarshal(text, element.Interface()) != nil || json.Unmarshal(text, &theirs) != nil {
		return false
	}
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	if theirs != nil && strict.Decode(reflect.New(g.element).Interface()) == nil {
		return true // this program knows all fields
	}
	again, err := json.Marshal(element.Elem().Interface())
	if err != nil || json.Unmarshal(again, &ours) != nil {
		return false
	}
	unknown := map[string]bool{}
	return partOf(ours, theirs, unknown) && !g.renamed(unknown, head)
}

// renamed reports whether the writer's struct is this program's struct with one field under an unknown name. The JSON alone does
// not show that for a field with omitempty.
func (g *growth) renamed(unknown map[string]bool, head []byte) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name := range unknown {
		if g.renames == nil || len(g.renames) > maxRenames {
			g.renames = map[string][]string{}
		}
		if g.renames[name] == nil {
			g.renames[name] = g.headsWith(name, head[0])
		}
		if slices.Contains(g.renames[name], string(head)) {
			return true
		}
	}
	return false
}

// maxRenames bounds growth.renames, because peers choose the names.
const maxRenames = 1024

// headsWith returns the heads of all layouts in which one field, at any depth, has the given name instead of its own.
// One struct may occur several times, so all fields with one name may have changed too.
func (g *growth) headsWith(name string, shape byte) (heads []string) {
	var fields []string
	jsonLayout(g.element, nil, func(field string) string {
		fields = append(fields, field)
		return field
	})
	for target, old := range fields {
		for _, everywhere := range []bool{false, true} {
			place := -1
			layout := jsonLayout(g.element, nil, func(field string) string {
				place++
				if place == target || (everywhere && field == old) {
					return name
				}
				return field
			})
			heads = append(heads, string(headOf(shape, g.layout(layout))))
		}
	}
	return heads
}

// partOf reports whether two JSON values are equal, except that the objects of whole may have further members. It adds the names
// of these members to further.
func partOf(part, whole any, further map[string]bool) bool {
	switch part := part.(type) {
	case map[string]any:
		members, isObject := whole.(map[string]any)
		for name, value := range part {
			if other, found := members[name]; !found || !partOf(value, other, further) {
				return false
			}
		}
		for name := range members {
			if _, known := part[name]; !known {
				further[name] = true
			}
		}
		return isObject
	case []any:
		items, isArray := whole.([]any)
		return isArray && slices.EqualFunc(part, items, func(a, b any) bool { return partOf(a, b, further) })
	}
	return part == whole
}
