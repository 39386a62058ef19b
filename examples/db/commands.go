package main

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/redcon"
)

const (
	syntaxError  = "ERR syntax error"
	integerError = "ERR value is not an integer or out of range"
)

// The effects of commands.
const (
	reads  = iota
	logged // the command changes the state, or needs the log's clock
	grows  // a full shard rejects the command
)

// command is a command that a shard runs. Its function appends the reply.
type command struct {
	least, most int // the number of arguments
	step        int // the distance between keys; 0 if only the first argument is a key
	effect      int
	run         func(s *store, out []byte, args [][]byte) []byte
}

const many = math.MaxInt

var dataCommands = map[string]*command{
	"get": {1, 1, 0, reads, get},
	"mget": {1, many, 1, reads, func(s *store, out []byte, keys [][]byte) []byte {
		return get(s, redcon.AppendArray(out, len(keys)), keys)
	}},
	"exists": {1, many, 1, reads, count(func(s *store, key []byte) bool { _, ok := s.get(key); return ok })},
	"scan":   {1, many, 0, reads, scan},
	"ttl":    {1, 1, 0, logged, ttl},
	"del":    {1, many, 1, logged, count(func(s *store, key []byte) bool { return s.put(string(key), nil) })},
	"expire": {2, many, 0, logged, expire},
	"set":    {2, many, 0, grows, set},
	"mset":   {2, many, 2, grows, mset},
	"incr":   {1, 1, 0, grows, incr},
	"incrby": {2, 2, 0, grows, incr},
}

// integer accepts only the shortest form of a number, as Redis does.
func integer[T string | []byte](text T) (int64, bool) {
	n, err := strconv.ParseInt(string(text), 10, 64)
	return n, err == nil && strconv.FormatInt(n, 10) == string(text)
}

func get(s *store, out []byte, keys [][]byte) []byte {
	for i, limit := 0, len(out)+maxReply; i < len(keys) && len(out) <= limit; i++ {
		if it, ok := s.get(keys[i]); ok {
			out = redcon.AppendBulkString(out, it.value)
		} else {
			out = redcon.AppendNull(out)
		}
	}
	return out
}

func count(test func(*store, []byte) bool) func(*store, []byte, [][]byte) []byte {
	return func(s *store, out []byte, keys [][]byte) []byte {
		var n int64
		for _, key := range keys {
			if test(s, key) {
				n++
			}
		}
		return redcon.AppendInt(out, n)
	}
}

func set(s *store, out []byte, args [][]byte) []byte {
	var condition, unit string
	var lifetime []byte
	for i := 2; i < len(args); i++ {
		switch option := strings.ToLower(string(args[i])); {
		case (option == "nx" || option == "xx") && cmp.Or(condition, option) == option:
			condition = option
		case (option == "ex" || option == "px") && cmp.Or(unit, option) == option && i+1 < len(args):
			unit, lifetime, i = option, args[i+1], i+1
		default:
			return redcon.AppendError(out, syntaxError)
		}
	}
	it := item{value: string(args[1])}
	if unit != "" {
		n, ok := integer(lifetime)
		if !ok {
			return redcon.AppendError(out, integerError)
		}
		if it.expires, ok = s.after(n, unit == "ex"); !ok || n <= 0 {
			return redcon.AppendError(out, "ERR invalid expire time in 'set' command")
		}
	}
	if condition != "" {
		if _, exists := s.get(args[0]); exists != (condition == "xx") {
			return redcon.AppendNull(out)
		}
	}
	s.put(string(args[0]), &it)
	return redcon.AppendOK(out)
}

// after returns the time in n seconds or milliseconds, and false if it overflows.
func (s *store) after(n int64, seconds bool) (int64, bool) {
	unit := int64(1)
	if seconds {
		unit = 1000
	}
	return s.now + n*unit, n <= (math.MaxInt64-s.now)/unit && n >= math.MinInt64/unit
}

func mset(s *store, out []byte, args [][]byte) []byte {
	for pair := range slices.Chunk(args, 2) {
		s.put(string(pair[0]), &item{value: string(pair[1])})
	}
	return redcon.AppendOK(out)
}

func incr(s *store, out []byte, args [][]byte) []byte {
	n, by, ok := int64(0), int64(1), true
	if len(args) > 1 {
		by, ok = integer(args[1])
	}
	it, exists := s.get(args[0])
	if ok && exists {
		n, ok = integer(it.value)
	}
	if !ok {
		return redcon.AppendError(out, integerError)
	}
	if (n+by < n) != (by < 0) {
		return redcon.AppendError(out, "ERR increment or decrement would overflow")
	}
	s.put(string(args[0]), &item{strconv.FormatInt(n+by, 10), it.expires})
	return redcon.AppendInt(out, n+by)
}

func expire(s *store, out []byte, args [][]byte) []byte {
	n, isInteger := integer(args[1])
	at, inRange := s.after(n, true)
	switch it, exists := s.get(args[0]); {
	case len(args) > 2:
		return redcon.AppendError(out, fmt.Sprintf("ERR Unsupported option %.128s", args[2]))
	case !isInteger:
		return redcon.AppendError(out, integerError)
	case !inRange:
		return redcon.AppendError(out, "ERR invalid expire time in 'expire' command")
	case !exists:
		return redcon.AppendInt(out, 0)
	case n <= 0:
		s.put(string(args[0]), nil)
	default:
		s.put(string(args[0]), &item{it.value, at})
	}
	return redcon.AppendInt(out, 1)
}

func ttl(s *store, out []byte, args [][]byte) []byte {
	switch it, exists := s.get(args[0]); {
	case !exists:
		return redcon.AppendInt(out, -2)
	case it.expires == 0:
		return redcon.AppendInt(out, -1)
	default:
		return redcon.AppendInt(out, (it.expires-s.now+500)/1000)
	}
}

// scan reads from one shard. A cursor counts the buckets of all shards.
func scan(s *store, out []byte, args [][]byte) []byte {
	cursor, ok := integer(args[0])
	if !ok || cursor < 0 || cursor >= int64(s.shards*buckets) {
		return redcon.AppendError(out, "ERR invalid cursor")
	}
	pattern, left := "*", int64(10)
	for option := range slices.Chunk(args[1:], 2) {
		name := strings.ToLower(string(option[0]))
		if len(option) == 2 && name == "match" {
			pattern = string(option[1])
		} else if len(option) < 2 || name != "count" {
			left = 0
		} else if left, ok = integer(option[1]); !ok {
			return redcon.AppendError(out, integerError)
		}
		if left < 1 {
			return redcon.AppendError(out, syntaxError)
		}
	}
	// The wildcards of path.Match stop at a slash. Unlike Redis, it matches characters and not bytes.
	flatten := func(text string) string { return strings.ReplaceAll(text, "/", "\uffff") }
	if _, err := path.Match(pattern, ""); err != nil || len(pattern) > 1024 {
		return redcon.AppendError(out, "ERR the pattern is malformed, or over 1024 bytes")
	}
	var keys []string
	for size, end := 0, (cursor/buckets+1)*buckets; cursor < end && left > 0 && size < maxReply/4; cursor++ {
		for key := range s.items[cursor%buckets] {
			if matches, _ := path.Match(flatten(pattern), flatten(key)); matches {
				keys = append(keys, key)
			}
			left, size = left-1, size+keyOverhead+len(key)
		}
	}
	slices.Sort(keys) // a result in the log must be equal on all replicas
	return redcon.AppendAny(redcon.AppendBulkInt(redcon.AppendArray(out, 2), cursor%int64(s.shards*buckets)), keys)
}
