// Package metrics exports the Metrics snapshots of a program at one endpoint, in the text format of Prometheus.
// It also has a latency [Histogram] and a service level [Objective].
//
// Use it to see the nodes, servers and logs of this library, and your own structs, without another dependency.
// If your program has a Prometheus registry already, register the Set there by the module transport/metrics/prometheus.
// The package stores no history and delivers no alerts.
//
//	set := new(metrics.Set)
//	err := metrics.Add(set, "raft", metrics.Labels{"node": "a"}, node.Metrics)
//	http.Handle("/metrics", set)
//
// # Guarantees
//
//   - A metric exists from [Add] on, also at zero, and never expires. An element of a map or slice has its series while
//     the snapshot holds the element.
//   - A duplicate or a bad name is an error of Add, never a panic.
//   - A source that hangs delays a scrape by at most [ScrapeTimeout]. If a source hangs, fails or panics, the scrape has
//     its last values, and the gauge NAME_up is 0. Set.Log gets the reason.
//   - Keys of maps are values of labels, never parts of names.
//
// # Limits
//
// A label takes [MaxLabelValues] values at a time. Further values are summed under the value "other". Such a counter or histogram
// never goes back, and ends an hour after its last value has left. Such a NAME_up is 1 if all its sources answered.
//
// Values are exported as float64.
// A scrape shows a histogram with one bucket an octave, from 1 microsecond to 9 minutes.
//
// # Names and kinds
//
// The name of a metric is the name given to Add, followed by the path of the field in snake case.
// Embedded structs add nothing to the path. Unexported fields are left out.
//
//	field                        kind       name
//	SentBytes uint64             counter    NAME_sent_bytes_total
//	Members int, float or bool   gauge      NAME_members
//	MaxAhead time.Duration       gauge      NAME_max_ahead_seconds
//	Latency *Histogram           histogram  NAME_latency_seconds
//	Host struct{ Steps uint64 }  counter    NAME_host_steps_total
//	Queues map[string]int        gauge      NAME_queues{key="..."}
//	Shards []int                 gauge      NAME_shards{index="0"}
//
// The tag "metric" holds exceptions, separated by commas:
//
//	metric:"-"           leaves the field out
//	metric:"gauge"       exports the numbers in the field as gauges
//	metric:"counter"     exports the numbers in the field as counters
//	metric:"label=peer"  names the label of a map, slice or array
//	metric:"key"         in an element of a slice: this string or integer replaces the index
//
// The tag "help" holds the HELP text. Without it, the text names the field.
package metrics
