// Package topic checks topics such as "order.7.paid", and matches them against patterns. In a pattern "*" stands for one
// word. A final ">" stands for one or more words.
package topic

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// MaxBytes is the length of the longest topic or pattern.
const MaxBytes = 255

// Check returns the fault of a topic, or nil. With wildcards it accepts patterns too.
func Check(s string, wildcards bool) error {
	if len(s) > MaxBytes {
		return fmt.Errorf("has %d bytes, the limit is %d", len(s), MaxBytes)
	}
	if !utf8.ValidString(s) {
		return errors.New("is not UTF-8")
	}
	for more := true; more; {
		var word string
		word, s, more = strings.Cut(s, ".")
		if word == "" {
			return errors.New("has an empty word")
		}
		if wildcards && (word == "*" || word == ">" && !more) {
			continue
		}
		for _, c := range []byte(word) {
			if c <= ' ' || c == 0x7f || c == '*' || c == '>' {
				return fmt.Errorf("has a misplaced %q", c)
			}
		}
	}
	return nil
}

// Matches reports whether a valid pattern matches a valid topic.
func Matches(pattern, topic string) bool {
	for pattern != "" && topic != "" {
		var want, word string
		want, pattern, _ = strings.Cut(pattern, ".")
		if word, topic, _ = strings.Cut(topic, "."); want != "*" && want != word {
			return want == ">"
		}
	}
	return pattern == topic
}

// Tree maps patterns to values. The zero value is empty. Calls of Match may run concurrently with each other.
type Tree[V comparable] struct {
	words  map[string]*Tree[V] // includes the wildcards
	one    *Tree[V]            // words["*"], to save Match a look-up
	rest   *Tree[V]            // words[">"]
	values []V
}

// Add adds a value under a valid pattern.
func (t *Tree[V]) Add(pattern string, value V) {
	for word := range strings.SplitSeq(pattern, ".") {
		if t.words == nil {
			t.words = map[string]*Tree[V]{}
		}
		if t.words[word] == nil {
			t.words[word] = new(Tree[V])
			t.one, t.rest = t.words["*"], t.words[">"]
		}
		t = t.words[word]
	}
	t.values = append(t.values, value)
}

// Remove removes a value from a pattern, and frees the branches that become empty.
func (t *Tree[V]) Remove(pattern string, value V) {
	if pattern == "" {
		t.values = slices.DeleteFunc(t.values, func(v V) bool { return v == value })
		return
	}
	word, rest, _ := strings.Cut(pattern, ".")
	child := t.words[word]
	if child == nil {
		return
	}
	child.Remove(rest, value)
	if len(child.values)+len(child.words) == 0 {
		delete(t.words, word)
		t.one, t.rest = t.words["*"], t.words[">"]
	}
}

// Match appends the values of all patterns that match a valid topic. A value appears once for each such pattern.
func (t *Tree[V]) Match(to []V, topic string) []V {
	for topic != "" {
		end := 0
		for end < len(topic) && topic[end] != '.' {
			end++
		}
		next := t.words[topic[:end]]
		topic = topic[min(end+1, len(topic)):]
		if t.rest != nil {
			to = append(to, t.rest.values...)
		}
		if t.one != nil {
			to = t.one.Match(to, topic)
		}
		if t = next; t == nil {
			return to
		}
	}
	return append(to, t.values...)
}
