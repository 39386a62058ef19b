package mq

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/topic"
)

// rightsOf reads words such as "publish:a".
func rightsOf(words []string) (r Rights) {
	fields := map[string]*[]string{"publish": &r.Publish, "consume": &r.Consume, "manage": &r.Manage, "subscribe": &r.Subscribe}
	for _, word := range words {
		field, pattern, _ := strings.Cut(word, ":")
		*fields[field] = append(*fields[field], pattern)
	}
	return r
}

func TestARequestNeedsEachOfItsRights(t *testing.T) {
	of := func(queue string) []Delivery { return []Delivery{{Queue: queue}} }
	for _, c := range []struct {
		needs string
		request
	}{
		{"publish:a publish:b", request{verb: verbCommit, batch: Batch{Publish: []Message{{Topic: "a"}, {Topic: "b"}}}}},
		{"consume:a consume:b consume:c", request{verb: verbCommit, batch: Batch{Ack: of("a"), Release: of("b"), Extend: of("c")}}},
		{"consume:a", request{verb: verbCommit, batch: Batch{Retry: []Retry{{Delivery: of("a")[0]}}}}},
		{"consume:a consume:b", request{verb: verbCommit, batch: Batch{Positions: []Claim{{Group: "a"}}, Heartbeat: Heartbeat{Group: "b", Member: "m"}}}},
		{"consume:a publish:b", request{verb: verbResults, name: "a", batch: Batch{Publish: []Message{{Topic: "b"}}}}},
		{"consume:a", request{verb: verbTake, take: Take{Queue: "a"}}},
		{"consume:a", request{verb: verbPeek, peek: Peek{Queue: "a"}}},
		{"consume:a", request{verb: verbRead, read: Read{Log: "a"}}},
		{"consume:a", request{verb: verbInspect, name: "a"}},
		{"manage:a", request{verb: verbInspect, name: "a"}},
		{"manage:>", request{verb: verbList}},
		{"manage:a", request{verb: verbDelete, name: "a"}},
		{"manage:a", request{verb: verbPurge, name: "a"}},
		{"manage:a", request{verb: verbDeleteKey, name: "a", key: "k"}},
		{"manage:a", request{verb: verbRedrive, peek: Peek{Queue: "a"}}},
		{"manage:a", request{verb: verbSeek, claim: Claim{Group: "a"}}},
		{"manage:a subscribe:b subscribe:c.*", request{verb: verbDeclare, declaration: Queue{Name: "a", Topics: []string{"b", "c.*"}}.WithDefaults()}},
		{"manage:a manage:b", request{verb: verbDeclare, declaration: Queue{Name: "a", DeadLetter: "b"}}},
		{"manage:a subscribe:b", request{verb: verbDeclare, declaration: Log{Name: "a", Topics: []string{"b"}}}},
		{"manage:a consume:b", request{verb: verbDeclare, declaration: Group{Name: "a", Log: "b"}}},
		{"publish:b", request{verb: verbDeclare, declaration: Producer{Name: "a"}}},
	} {
		needs := strings.Fields(c.needs)
		right, _ := rightsOf(needs).Missing(c.encode())
		require.Empty(t, right)
		for _, allows := range []func(Rights, []byte) bool{Rights.AllowsCommand, Rights.AllowsQuery} {
			require.True(t, allows(rightsOf(needs), c.encode()), "verb %d with %s", c.verb, needs)
			for i, lacking := range needs {
				others := rightsOf(slices.Concat(needs[:i], needs[i+1:], []string{"consume:z", "manage:z"}))
				require.False(t, allows(others, c.encode()), "verb %d without %s", c.verb, lacking)
				right, name := others.Missing(c.encode())
				wantRight, wantName, _ := strings.Cut(lacking, ":")
				require.Contains(t, right, wantRight)
				if _, anyName := c.declaration.(Producer); !anyName {
					require.Equal(t, wantName, name)
				}
			}
		}
	}
}

func TestNoRightChangesTheWholeStore(t *testing.T) {
	all := rightsOf([]string{"publish:>", "consume:>", "manage:>", "subscribe:>"})
	settle := request{verb: verbSettle, limits: Config{MaxBytes: 1, MaxProducers: 1}}
	for _, r := range []request{settle, {verb: verbUpgrade}, {verb: verbThirdRules}, {verb: verbClockAhead}, {verb: verbPurge}} {
		require.False(t, all.AllowsCommand(r.encode()), "verb %d", r.verb)
	}
	require.True(t, Rights{}.AllowsQuery(settle.encode()))
	require.True(t, Rights{Consume: []string{"a"}}.AllowsQuery(probe))
}

func TestAPatternCoversThePatternsWhoseTopicsItMatches(t *testing.T) {
	phrases := func(longest int, words ...string) []string {
		all := slices.Clone(words)
		for i := 0; strings.Count(all[i], ".")+1 < longest; i++ {
			for _, word := range words {
				all = append(all, all[i]+"."+word)
			}
		}
		return slices.DeleteFunc(all, func(s string) bool { return topic.Check(s, true) != nil })
	}
	patterns, topics := phrases(3, "a", "b", "*", ">"), phrases(4, "a", "b", "c")
	for _, outer := range patterns {
		for _, inner := range patterns {
			escapes := slices.ContainsFunc(topics, func(s string) bool { return topic.Matches(inner, s) && !topic.Matches(outer, s) })
			require.Equal(t, !escapes, covers(outer, inner), "%s over %s", outer, inner)
		}
		require.False(t, covered([]string{"", "a.", ">.a"}, outer), "a malformed pattern covers %s", outer)
	}
}
