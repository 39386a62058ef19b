package configs

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// spare is the number of elements behind the end of each slice.
const spare = 8

// roomyCopy returns a deep copy in which each slice has spare capacity. It shares pointers, interfaces and unexported fields.
func roomyCopy(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	switch {
	case v.Kind() == reflect.Struct:
		for field, value := range c.Fields() {
			if field.IsExported() {
				value.Set(roomyCopy(value))
			}
		}
	case v.Kind() == reflect.Map && !v.IsNil():
		c.Set(reflect.MakeMap(v.Type()))
		for key, value := range v.Seq2() {
			c.SetMapIndex(key, roomyCopy(value))
		}
	case v.Kind() == reflect.Slice && !v.IsNil():
		all := reflect.MakeSlice(v.Type(), v.Len()+spare, v.Len()+spare)
		for i := range all.Len() {
			if i < v.Len() {
				all.Index(i).Set(roomyCopy(v.Index(i)))
			} else {
				setSentinel(all.Index(i))
			}
		}
		c.Set(all.Slice(0, v.Len()))
	}
	return c
}

// setSentinel makes an appended 0 or "" visible. For the other kinds the zero value is the sentinel.
func setSentinel(v reflect.Value) {
	switch {
	case v.Kind() == reflect.String:
		v.SetString("spare")
	case v.CanUint():
		v.SetUint(0xee)
	}
}

// contents maps the path of each value in a Config, such as "Config.Peers[2]", to its text. It includes the spare capacity.
type contents map[string]string

func contentsOf(config reflect.Value) contents {
	c := contents{}
	c.add("Config", config)
	return c
}

func (c contents) add(path string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				c.add(path+"."+field.Name, value)
			}
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			c.add(fmt.Sprintf("%s[%v]", path, key), value)
		}
	case reflect.Slice:
		for i, element := range v.Slice(0, v.Cap()).Seq2() {
			c.add(fmt.Sprintf("%s[%v]", path, i), element)
		}
	case reflect.Pointer, reflect.Interface: // the constructor may use these objects, such as a Journal
	default:
		c[path] = fmt.Sprint(v)
	}
}

// changes returns a line for each value that was changed, added or deleted.
func changes(before, after contents) (lines []string) {
	paths := maps.Clone(before)
	maps.Copy(paths, after)
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		was, existed := before[path]
		is, exists := after[path]
		if was != is || existed != exists {
			lines = append(lines, fmt.Sprintf("%s changed from %q to %q", path, was, is))
		}
	}
	return lines
}
