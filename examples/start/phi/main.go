// Phi turns the heartbeats of a peer into a level of suspicion, which rises while the peer is silent.
// Package membership/heartbeat does the sending for you.
package main

import (
	"fmt"
	"log"
	"time"

	"github.com/coterie-go/coterie/membership/phi"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	detector, err := phi.New(phi.Config{Pause: time.Second}) // a pause of this length is normal
	if err != nil {
		return err
	}
	now := time.Now()
	for range 100 {
		now = now.Add(time.Second)
		detector.Heartbeat(now) // call it with time.Now() for each message of the peer
	}

	// A phi of 3 says that one heartbeat in 1,000 comes this late.
	for _, silence := range []time.Duration{time.Second, 2 * time.Second, 2300 * time.Millisecond, 3 * time.Second} {
		fmt.Printf("after %v of silence: phi %.1f\n", silence, detector.Phi(now.Add(silence)))
	}
	fmt.Println("suspect the peer after", detector.Deadline().Sub(now).Round(10*time.Millisecond))
	return nil
}
