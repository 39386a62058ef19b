package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/sealed"
)

func inspect(r *run) error {
	sealPath := r.flags.String("seal-file", os.Getenv("COTERIE_SEAL_FILE"), "the `file` with the keys of a sealed directory; default $COTERIE_SEAL_FILE")
	c, err := r.offline()
	if err != nil {
		return err
	}
	found, err := inspectDirectory(r.words[0], *sealPath)
	if err != nil {
		return err
	}
	members := []any{}
	for _, m := range found.Members.Members {
		members = append(members, map[string]any{"id": m.ID, "address": m.Address, "role": m.Role.String()})
	}
	err = c.showFields(map[string]any{
		"id": found.ID, "cluster": fmt.Sprintf("%016x", found.Members.Identity), "members": members, "term": found.Term,
		"last_index": found.LastIndex, "last_term": found.LastTerm, "snapshot_index": found.SnapshotIndex, "disk_lost": found.DiskLost,
		"torn_bytes": found.TornBytes, "damage": append([]string{}, found.Damage...),
	})
	if len(found.Damage) > 0 {
		return errors.New("the directory is damaged; if the other nodes are healthy, start this node with an empty directory, and else restore a backup")
	}
	return err
}

func inspectDirectory(dir, sealPath string) (found raft.Inspection, err error) {
	var keys *sealed.Keys
	if sealPath != "" {
		if keys, err = loadKeys(sealPath); err != nil {
			return found, err
		}
	}
	found, err = raft.InspectSealed(dir, keys)
	if err != nil && !sealed.Mismatch(err) {
		return found, fmt.Errorf("%w; name the -dir of a stopped node", err)
	}
	return found, adviseKeys(err)
}
