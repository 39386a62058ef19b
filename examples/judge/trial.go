package main

import (
	"fmt"

	"github.com/coterie-go/coterie/replication/consistency"
)

// runs judges all stores and databases, or only the named one.
func (j *judge) runs(bug string, seed uint64) error {
	known := false
	for _, r := range stores {
		if bug != "" && bug != r.name {
			continue
		}
		known = true
		fmt.Fprintf(&j.text, "%s: %s\n", r.name, r.about)
		if err := j.registers(r.name, runStore(r, seed, 80), consistency.Register("")); err != nil {
			return err
		}
	}
	for _, d := range databases {
		if bug != "" && bug != d.name {
			continue
		}
		known = true
		fmt.Fprintf(&j.text, "%s: %s\n", d.name, d.about)
		if err := j.txns(d.name, runDatabase(d, seed, 40)); err != nil {
			return err
		}
	}
	if !known {
		return fmt.Errorf("no store or database %q; there are %v", bug, names())
	}
	return nil
}

func names() (all []string) {
	for _, r := range stores {
		all = append(all, r.name)
	}
	for _, d := range databases {
		all = append(all, d.name)
	}
	return all
}
