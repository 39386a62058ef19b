// Package enum gives the values of enumerations their text.
package enum

import "fmt"

// Name returns the name at the index v. For a value without a name it returns the type and the number, as in "kv.Field(9)".
func Name[E ~uint8](v E, names ...string) string {
	if int(v) < len(names) && names[v] != "" {
		return names[v]
	}
	return fmt.Sprintf("%T(%d)", v, uint8(v))
}
