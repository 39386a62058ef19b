package main

import (
	"context"
	"errors"
	"log"
	"net"
	"time"

	"github.com/coterie-go/coterie/membership/swim"
)

// join lets a pod start alone only if the service's name lists no pod, or with -alone. The search then goes on in the background.
// If DNS fails, or listed pods do not respond, this pod must not become ready without their data.
func join(ctx context.Context, members *swim.Node) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := members.Join(attempt)
		cancel()
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		var lookup *net.DNSError
		if *alone || (errors.As(err, &lookup) && lookup.IsNotFound) {
			log.Print("starting as the first pod: ", err)
			return nil
		}
	}
}
