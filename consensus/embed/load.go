package embed

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/coterie-go/coterie"
)

// LoadConfig adds the settings of a node to flags, and parses args. A setting that args lacks comes from the environment, and
// then from the JSON file that the setting "config" names. The flag -max-waiting is the variable COTERIE_MAX_WAITING and the key
// "max_waiting". The same holds for the flags that the caller has added.
//
// Durations read "2s", and sizes "64MiB". Peers read "a=host:7000,b=host:7001", or are an object in JSON. An unknown key or
// variable is an error that names it. The file may have a byte-order mark and trailing commas.
func LoadConfig(flags *flag.FlagSet, args []string) (cfg Config, err error) {
	cfg.addFlags(flags)
	file := flags.String("config", "", "a JSON `file` with settings, such as {\"dir\": \"data\"}")
	if err := flags.Parse(args); err != nil {
		return cfg, err
	}
	if err := setMissing(flags, environment(), "the variable"); err != nil {
		return cfg, err
	}
	if *file != "" {
		content, err := os.ReadFile(*file)
		if err == nil {
			err = setFromJSON(flags, content)
		}
		if err != nil {
			return cfg, fmt.Errorf("config file %s: %w", *file, err)
		}
	}
	if cfg.Listen == "" {
		cfg.Listen = cfg.defaultListen()
	}
	return cfg, nil
}

// UnmarshalJSON reads the keys of [LoadConfig]. A field whose key is missing keeps its value.
func (c *Config) UnmarshalJSON(content []byte) error {
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	c.addFlags(flags)
	return setFromJSON(flags, content)
}

func (c *Config) addFlags(f *flag.FlagSet) {
	f.StringVar((*string)(&c.ID), "id", string(c.ID), "the `name` of this node")
	f.StringVar(&c.Dir, "dir", c.Dir, "the `directory` of this node")
	f.Func("peers", "all `nodes`, as a=host:7000,b=host:7001; default a single node without a port", c.setPeers)
	f.BoolVar(&c.Found, "found", c.Found, "bootstrap a cluster if all peers answer that they are empty")
	f.BoolVar(&c.Join, "join", c.Join, "ask a running cluster to add this node, and add the nodes that ask")
	f.StringVar(&c.Listen, "listen", c.Listen, "the `address` for peers and Go clients; default this node's address among the peers")
	f.StringVar(&c.CertFile, "cert-file", c.CertFile, "the PEM `file` of this node's certificate")
	f.StringVar(&c.KeyFile, "key-file", c.KeyFile, "the PEM `file` of its key")
	f.StringVar(&c.RootsFile, "roots-file", c.RootsFile, "the PEM `file` of the authorities")
	f.BoolVar(&c.Insecure, "insecure", c.Insecure, "serve beyond the loopback without TLS; every caller may then do everything")
	f.DurationVar(&c.ElectionTimeout, "election-timeout", c.ElectionTimeout, "the silence after which a follower campaigns; default 1s")
	f.Func("kv-max-bytes", "the `size` of all keys and values; default 1GiB", sizeInto(&c.KV.MaxBytes))
	f.IntVar(&c.KV.HistorySize, "kv-history-size", c.KV.HistorySize, "the revisions that are kept for watches; default 10000")
	f.Func("kv-history-bytes", "the `size` of these revisions; default 64MiB", sizeInto(&c.KV.HistoryBytes))
	f.Func("queues-max-bytes", "the `size` of all messages; default 1GiB", sizeInto(&c.Queues.MaxBytes))
	f.DurationVar(&c.KV.LeaseGrace, "kv-lease-grace", c.KV.LeaseGrace, "the time for a renewal after an outage; -1s is none; default 5s in a new cluster")
	f.Func("idempotency-bytes", "the `size` of the table of Idempotency-Keys; default 64MiB", sizeInto(&c.IdempotencyBytes))
	f.Func("raft-log-bytes", "the least `size` of the log between two snapshots; default 64MiB", sizeInto(&c.LogBytes))
	f.IntVar(&c.MaxWaiting, "max-waiting", c.MaxWaiting, "watches and long polls over HTTP at a time; default 10000")
	f.Func("hosts", "the `names` under which a proxy passes plain HTTP to the loopback, as a,b", func(s string) error {
		c.Hosts = words(s)
		return nil
	})
}

func words(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r <= ' ' })
}

func (c *Config) setPeers(list string) error {
	c.Peers = map[coterie.NodeID]string{}
	for _, pair := range words(list) {
		id, address, ok := strings.Cut(pair, "=")
		if _, twice := c.Peers[coterie.NodeID(id)]; !ok || id == "" || twice {
			return fmt.Errorf("%q is not name=host:port, or repeats a name", pair)
		}
		c.Peers[coterie.NodeID(id)] = address
	}
	return nil
}

var sizeUnits = map[string]int64{
	"": 1, "B": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40, "kB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12,
}

func sizeInto(size *int64) func(string) error {
	return func(text string) error {
		suffix := strings.TrimLeft(text, "0123456789")
		n, err := strconv.ParseInt(strings.TrimSuffix(text, suffix), 10, 64)
		unit := sizeUnits[strings.TrimSpace(suffix)]
		if err != nil || unit == 0 || n > math.MaxInt64/unit {
			return errors.New(`want a whole number with B, KiB, MiB, GiB, TiB, kB, MB, GB or TB, such as "64MiB"`)
		}
		*size = n * unit
		return nil
	}
}

// otherVariables matches the variables of the command's clients, of this library's tests, and those that Kubernetes adds for a
// service whose name begins with coterie.
var otherVariables = regexp.MustCompile(`^COTERIE_(URL|TOKEN|FULL|SOAK|(FIRST_)?SEED|(.+_)?(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT(_\d+_.+)?))$`)

var serviceVariable = regexp.MustCompile(`^(.+?_)(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT(_\d+_.+)?)$`)

// isServiceLink reports whether Kubernetes has set a variable for a Service. The program may have a flag of the same name.
func isServiceLink(name string) bool {
	parts := serviceVariable.FindStringSubmatch(name)
	return parts != nil && os.Getenv(parts[1]+"SERVICE_HOST") != "" && strings.Contains(os.Getenv(parts[1]+"PORT"), "://")
}

func environment() map[string]any {
	values := map[string]any{}
	for _, pair := range os.Environ() { // a file of variables may have Windows line ends
		if name, value, _ := strings.Cut(strings.TrimSpace(pair), "="); strings.HasPrefix(name, "COTERIE_") && value != "" && !isServiceLink(name) {
			values[name] = strings.TrimSpace(value)
		}
	}
	return values
}

// setMissing sets the flags that have no value yet.
func setMissing(flags *flag.FlagSet, values map[string]any, source string) (err error) {
	given, seen := map[string]bool{}, map[string]bool{}
	flags.Visit(func(f *flag.Flag) { given[f.Name] = true })
	for _, key := range slices.Sorted(maps.Keys(values)) {
		name := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(key, "COTERIE_")), "_", "-")
		switch f := flags.Lookup(name); {
		case f == nil && !otherVariables.MatchString(key):
			var known []string
			flags.VisitAll(func(f *flag.Flag) { known = append(known, strings.ReplaceAll(f.Name, "-", "_")) })
			err = errors.Join(err, fmt.Errorf("embed: %s %q is unknown; the settings are %s", source, key, strings.Join(known, ", ")))
		case seen[name]:
			err = errors.Join(err, fmt.Errorf("embed: %s %q stands twice", source, key))
		case f != nil && !given[name] && values[key] != nil:
			if fault := setFlag(flags, f, values[key]); fault != nil {
				_, usage := flag.UnquoteUsage(f)
				err = errors.Join(err, fmt.Errorf("embed: %s %q cannot be %q: %w (it is %s)", source, key, fmt.Sprint(values[key]), fault, usage))
			}
		}
		seen[name] = true
	}
	return err
}

// setFlag gives a flag a value of JSON. A list becomes "a,b", and an object "a=1,b=2".
func setFlag(flags *flag.FlagSet, f *flag.Flag, value any) error {
	var list []string
	_, single := f.Value.(flag.Getter) // as are all types of package flag but Func
	switch value := value.(type) {
	case []any:
		list = convert(value, func(v any) string { return fmt.Sprint(v) })
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			list = append(list, fmt.Sprint(key, "=", value[key]))
		}
	default:
		if single && strings.ContainsAny(fmt.Sprint(value), "\b\f\n\r\t") { // as in "C:\temp"
			return errors.New(`it has a control character; write a backslash as \\ in JSON`)
		}
		return flags.Set(f.Name, fmt.Sprint(value))
	}
	if single {
		return errors.New("want a single value")
	}
	return flags.Set(f.Name, strings.Join(list, ","))
}

// stringOrComma matches a JSON string, or a comma before a closing bracket.
var stringOrComma = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|,\s*[}\]]`)

func setFromJSON(flags *flag.FlagSet, content []byte) error {
	content = stringOrComma.ReplaceAllFunc(bytes.TrimPrefix(content, []byte("\ufeff")), func(b []byte) []byte {
		return bytes.TrimPrefix(b, []byte(","))
	})
	var values map[string]any
	if err := decodeStrictly(content, &values); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			err = fmt.Errorf("line %d: %w", 1+bytes.Count(content[:syntax.Offset], []byte("\n")), err)
		}
		return fmt.Errorf("embed: %w; want one JSON object in UTF-8, without comments", err)
	}
	return setMissing(flags, values, "the key")
}
