// The program opens the log in a directory, releases all but its newest record, and dies before the log has stored that.
package main

import (
	"log"
	"os"

	"github.com/coterie-go/coterie/replication/wal"
)

func main() {
	l, err := wal.Open(wal.Config{Dir: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	if err := l.Keep(1); err != nil {
		log.Fatal(err)
	}
}
