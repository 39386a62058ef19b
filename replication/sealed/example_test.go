package sealed_test

import (
	"crypto/rand"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/sealed"
	"github.com/coterie-go/coterie/transport/host"
)

func Example() {
	secret := make([]byte, sealed.KeySize)
	_, _ = rand.Read(secret) // a real program fetches the same key at each start
	keys, _ := sealed.NewKeys(map[uint32][]byte{1: secret})
	disk := new(host.MemoryJournal) // or a wal.Log

	journal, _ := sealed.NewJournal(disk, sealed.Config{Keys: keys, Owner: "a"})
	_ = journal.Append([]byte("order 7"))

	for _, owner := range []coterie.NodeID{"a", "b"} {
		journal, _ = sealed.NewJournal(disk, sealed.Config{Keys: keys, Owner: owner})
		fmt.Println(journal.Replay(func(record []byte) error { _, err := fmt.Printf("%s ", record); return err }))
	}
	// Output:
	// order 7 <nil>
	// sealed: record 1, under key 1: the data belongs to another Config.Owner; check the folder
}
