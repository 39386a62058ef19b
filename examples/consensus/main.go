// Command consensus compares the cost of every consensus protocol of this library. It runs them on the same simulated
// networks, and in real time in this process. It prints messages, bytes and round trips per commit, latency,
// throughput, and the outage after a crash of the leader.
//
//	go run ./examples/consensus                                 the tables
//	go run ./examples/consensus -html out.html                  and a page with plots
//	go run ./examples/consensus -protocol raft -trace out.html  the space-time diagram of a commit and a change of leader
//	go run ./examples/consensus -protocol blockchain            forks, reorganizations and double spends by share of power
//
// EPaxos has no leader. Its clients use one replica, and their commands do not conflict.
//
// Every number outside the last table follows from -seed. With -real 0 that table is omitted, and the same seed
// gives the same bytes. It ends by itself, with status 1 if anything went wrong.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

const about = "Runs eight consensus protocols on the same simulated networks and prints the cost of each."

func main() {
	o := options{sizes: []int{3, 5, 7}}
	flag.Uint64Var(&o.seed, "seed", 1, "of the simulated networks and of all random choices")
	flag.StringVar(&o.html, "html", "", "write the comparison to this file, as a page with plots")
	flag.StringVar(&o.only, "protocol", "", "only this protocol; blockchain prints forks, reorganizations and double spends instead")
	flag.StringVar(&o.trace, "trace", "", "write a diagram of one commit and one change of leader of -protocol to this file")
	flag.DurationVar(&o.real, "real", 150*time.Millisecond, "how long to run real replicas for commits per second; 0 leaves it out")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	if err := run(os.Stdout, o); err != nil {
		fmt.Fprintln(os.Stderr, "consensus:", err)
		os.Exit(1)
	}
}

// options holds the flags.
type options struct {
	seed  uint64
	html  string
	only  string
	trace string
	real  time.Duration
	sizes []int // the sizes of the clusters
}

func run(out io.Writer, o options) error {
	if o.seed == 0 {
		return errors.New("-seed is 0")
	}
	if o.only == "blockchain" {
		if o.html != "" || o.trace != "" {
			return errors.New("-protocol blockchain has no -html and no -trace")
		}
		return runBlockchain(out, o.seed)
	}
	chosen := protocols()
	if o.only != "" {
		p, err := find(o.only)
		if err != nil {
			return err
		}
		chosen = []protocol{p}
	}
	if o.trace != "" {
		if o.only == "" {
			return errors.New("-trace needs -protocol")
		}
		return diagram(out, chosen[0], o.seed, o.trace)
	}
	rows, err := compare(chosen, o)
	if err != nil {
		return err
	}
	if err := table(out, rows, o); err != nil {
		return err
	}
	if o.html == "" {
		return nil
	}
	return toFile(o.html, func(w io.Writer) error { return page(w, rows, o) })
}

func find(name string) (protocol, error) {
	var names []string
	for _, p := range protocols() {
		if p.name == name {
			return p, nil
		}
		names = append(names, p.name)
	}
	return protocol{}, fmt.Errorf("no protocol %q; there are %s, blockchain", name, strings.Join(names, ", "))
}

func toFile(name string, write func(io.Writer) error) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// column is a column of a table: the title, a help text, and the content of a cell.
type column struct {
	title string
	help  string
	cell  func(row) string
}

var clusterColumns = []column{
	{"protocol", "", func(r row) string { return r.protocol }},
	{"replicas", "", func(r row) string { return fmt.Sprint(r.nodes) }},
	{"survives", "so many faulty replicas", func(r row) string { return r.survives }},
}

var simulatedColumns = []column{
	{"messages/commit", "one client; without the messages of an idle cluster", func(r row) string { return fmt.Sprintf("%.1f", r.messages) }},
	{"bytes/commit", "of payloads, for commands of 16 bytes", func(r row) string { return fmt.Sprintf("%.0f", r.bytes) }},
	{"round trips", "of a commit at the leader, on a network that does nothing else", func(r row) string { return fmt.Sprintf("%.1f", r.roundTrips) }},
	{"p50 ms", "of a commit, 16 clients at the leader", func(r row) string { return milliseconds(r.p50) }},
	{"p99 ms", "of a commit, 16 clients at the leader", func(r row) string { return milliseconds(r.p99) }},
	{"far p50 ms", "of a commit, 16 clients beside a follower", func(r row) string { return milliseconds(r.farP50) }},
	{"commits/s, 1 silent", "in simulated time, 16 clients at the leader, while a follower is down", func(r row) string {
		return fmt.Sprintf("%.0f", r.silentRate)
	}},
	{"recovery ms", "from a crash of the leader to the next commit, the median of 5", func(r row) string { return milliseconds(r.recovery) }},
}

var measuredColumns = []column{
	{"commits/s", "in real time, 64 proposers, journals in memory; the one number that a seed does not fix", func(r row) string { return fmt.Sprintf("%.0f", r.rate) }},
}

// section is one table, with the origin of its numbers as the title.
type section struct {
	title   string
	columns []column
	rows    []row
}

// sections returns a table for each simulated network, and one for the numbers that were measured in real time.
func sections(rows []row, o options) []section {
	on := func(net network) (found []row) {
		for _, r := range rows {
			if r.network == net.name {
				found = append(found, r)
			}
		}
		return found
	}
	var all []section
	for _, net := range networks {
		title := fmt.Sprintf("Simulated %s, %s one way", net.name, net.latency)
		all = append(all, section{title, slices.Concat(clusterColumns, simulatedColumns), on(net)})
	}
	if o.real > 0 { // the rows of each network hold the same measurement
		title := "Measured on this machine, all replicas in one process, no network"
		all = append(all, section{title, slices.Concat(clusterColumns, measuredColumns), on(networks[0])})
	}
	return all
}

func milliseconds(d time.Duration) string {
	return fmt.Sprintf("%.1f", float64(d)/float64(time.Millisecond))
}

func table(out io.Writer, rows []row, o options) error {
	for _, s := range sections(rows, o) {
		if _, err := fmt.Fprintf(out, "%s:\n", s.title); err != nil {
			return err
		}
		w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
		line := func(cell func(column) string) {
			for _, c := range s.columns {
				_, _ = fmt.Fprint(w, cell(c), "\t")
			}
			_, _ = fmt.Fprintln(w)
		}
		line(func(c column) string { return c.title })
		for _, r := range s.rows {
			line(func(c column) string { return c.cell(r) })
		}
		_, _ = fmt.Fprintln(w)
		if err := w.Flush(); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(out, "seed %d; the simulated clusters commit %d commands each; the commands of epaxos do not conflict\n", o.seed, commandsPerRow)
	return err
}
