package main

import (
	"context"
	"errors"
	"log"
	"net"
	"time"

	"github.com/coterie-go/coterie/membership/swim"
)

// join lets a pod start alone only if the service's name lists no pod. The search then goes on in the background.
// If listed pods do not respond, this pod must not become ready without their data.
func join(ctx context.Context, members *swim.Node) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := members.Join(attempt)
		cancel()
		if ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		var lookup *net.DNSError
		if errors.As(err, &lookup) && lookup.IsNotFound {
			log.Print("starting as the first pod: ", err)
			return nil
		}
	}
}
