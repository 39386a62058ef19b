package part

import (
	"reflect"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/valid"
)

// CheckDriver rejects each field of a protocol's Config.Driver that its Start has replaced in runs.
//
// To use such a field would be unsafe. Release 7 ignored it, so the node's data may be in Config.Dir, and the node would start empty.
func CheckDriver(given consensus.Config, runs consensus.NodeConfig) error {
	const (
		ownFiles     = "; if the node has run before, its data are not there: then only remove the field"
		ownSnapshots = "remove it, and use Config.SnapshotBytes"
	)
	v := valid.New(runs.Protocol + ": Config.Driver.")
	used := runs.Driver
	for _, field := range []struct {
		name        string
		given, used any
		remedy      string
	}{
		{"Transport", given.Transport, used.Transport, "set Config.Transport instead"},
		{"Journal", given.Journal, used.Journal, "set Config.Journal instead" + ownFiles},
		{"Snapshots", given.Snapshots, used.Snapshots, "set Config.Snapshots instead" + ownFiles},
		{"StateMachine", given.StateMachine, used.StateMachine, "set Config.StateMachine instead"},
		{"SnapshotBytes", given.SnapshotBytes, used.SnapshotBytes, ownSnapshots},
		{"SnapshotEntries", given.SnapshotEntries, used.SnapshotEntries, ownSnapshots},
		{"Check", given.Check, used.Check, "remove it, because the protocol checks its messages itself"},
	} {
		v.Refuse(isReplaced(reflect.ValueOf(field.given), reflect.ValueOf(field.used)), "%s has no effect; %s", field.name, field.remedy)
	}
	return v.Err()
}

// isReplaced reports whether a value was set, and another value is used. The operator == would panic for some types.
func isReplaced(given, used reflect.Value) bool {
	switch {
	case !given.IsValid(), given.Kind() != reflect.Struct && given.IsZero():
		return false
	case given.Kind() == reflect.Func && used.Kind() == reflect.Func:
		return given.Pointer() != used.Pointer()
	}
	return !given.Comparable() || !given.Equal(used)
}
