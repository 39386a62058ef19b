// Cdn runs one origin and five edges that share a cache, and compares the three kinds of coherence.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/replication/cache/fleet"
)

const about = `One origin and five edges serve pages with a Zipf distribution, all in this process.
A page changes again and again, an edge is killed, and a sixth edge joins.
The program exits 1 if an edge serves a page that is too old, or if a page is loaded twice at once.`

func main() {
	push := flag.Bool("push", false, "fill the edges ahead of the readers")
	trace := flag.String("trace", "", "print the hit ratio of each policy by size for this `FILE`: one key a line, plain or .gz")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	var err error
	if *trace != "" {
		err = comparePolicies(*trace)
	} else {
		err = compareCoherence(*push)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "cdn:", err)
		os.Exit(1)
	}
}

func compareCoherence(push bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), 28*time.Second)
	defer cancel()
	fmt.Printf("%d pages, %v for a request to the origin, a lease of %v, a TTL of %v for timed\n", pages, originDelay, lease, ttl)
	fmt.Print("Each fleet serves with five edges, then with one edge killed, then with a sixth edge.\n\n")
	group, ctx := errgroup.WithContext(ctx)
	direct := &site{}
	group.Go(func() error { return direct.browse(ctx, direct.origin.fetch) })
	var cdns []*cdn
	for _, coherence := range []fleet.Coherence{fleet.Invalidate, fleet.Update, fleet.Timed} {
		c := newCDN(coherence, push)
		cdns = append(cdns, c)
		group.Go(func() error {
			if err := c.run(ctx); err != nil {
				return fmt.Errorf("%v: %w", coherence, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	rows := []string{"cache\trequests\tat the origin\thit ratio\tp50\tp99\tmessages per change", "none\t" + direct.summary() + "\t-"}
	for _, c := range cdns {
		rows = append(rows, fmt.Sprintf("%v\t%s\t%.1f", c.coherence, c.site.summary(), c.messagesPerChange()))
	}
	return printTable(strings.Join(rows, "\n") + "\n\nNo edge served a page that was too old, and no page was loaded twice at once.")
}

func printTable(text string) error {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	if _, err := fmt.Fprintln(table, text); err != nil {
		return err
	}
	return table.Flush()
}
