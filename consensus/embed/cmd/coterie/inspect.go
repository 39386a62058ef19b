package main

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie/consensus/raft"
)

func inspect(r *run) error {
	c := &client{run: r}
	r.flags.BoolVar(&c.json, "json", false, "print JSON, for scripts")
	if err := r.parse(); err != nil {
		return err
	}
	found, err := raft.Inspect(r.words[0])
	if err != nil {
		return fmt.Errorf("%w; name the -dir of a stopped node", err)
	}
	members := []any{}
	for _, m := range found.Members.Members {
		members = append(members, map[string]any{"id": m.ID, "address": m.Address, "role": m.Role.String()})
	}
	answer, _ := json.Marshal(map[string]any{ // these types have no errors
		"id": found.ID, "cluster": fmt.Sprintf("%016x", found.Members.Identity), "members": members, "term": found.Term,
		"last_index": found.LastIndex, "last_term": found.LastTerm, "snapshot_index": found.SnapshotIndex, "disk_lost": found.DiskLost,
		"torn_bytes": found.TornBytes, "damage": append([]string{}, found.Damage...),
	})
	if err = c.show(append(answer, '\n')); len(found.Damage) > 0 {
		return errors.New("the folder is damaged; if the other nodes are sound, start this node with an empty folder, and else restore a backup")
	}
	return err
}
