package backup_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/txn/mvcc"
)

// modelStore is a real store behind a map's operations. An empty value deletes.
type modelStore struct {
	sourceAndTarget
	set  func(key, value string) error
	read func() map[string]string
}

func newModelStore(group string) modelStore {
	ctx := context.Background()
	if group != "kv" {
		s := newMVCC()
		return modelStore{s, func(key, value string) error {
			return s.Update(ctx, func(tx *mvcc.Tx) error {
				if value == "" {
					return tx.Delete(key)
				}
				return tx.Put(key, []byte(value))
			})
		}, func() map[string]string { return contents(s) }}
	}
	client, keys := newKV(kv.Config{HistorySize: 3})
	return modelStore{client, func(key, value string) error {
		if value == "" {
			return errorOf(client.Delete(ctx, kv.Key(key)))
		}
		return errorOf(client.Put(ctx, key, []byte(value)))
	}, func() map[string]string {
		all := map[string]string{}
		for _, k := range keys() {
			all[k.Key] = string(k.Value)
		}
		return all
	}}
}

// copied is a backup in the model: a whole copy of each group.
type copied struct {
	id      backup.ID
	taken   time.Time
	groups  map[string]map[string]string
	damaged bool // a file has broken since, and the backup may need it
}

// model is a Set beside a list of copies.
type model struct {
	directory
	stores map[string]modelStore
	now    map[string]map[string]string
	copies []copied
}

var modelGroups = []string{"kv", "mvcc", "other mvcc"}

func (m *model) change(t *rapid.T) {
	group := rapid.SampledFrom(modelGroups).Draw(t, "group")
	for range rapid.IntRange(1, 6).Draw(t, "writes") {
		key := fmt.Sprint(rapid.IntRange(0, 7).Draw(t, "key"))
		value := strings.Repeat(rapid.StringMatching("[a-z]").Draw(t, "letter"), rapid.SampledFrom([]int{0, 0, 1, 2, 40 << 10}).Draw(t, "size"))
		require.NoError(t, m.stores[group].set(key, value))
		if m.now[group][key] = value; value == "" {
			delete(m.now[group], key)
		}
	}
}

func (m *model) backUp(t *rapid.T) {
	from, c := sources{}, copied{taken: time.Now(), groups: map[string]map[string]string{}}
	for _, group := range rapid.SliceOfN(rapid.SampledFrom(modelGroups), 1, 6).Draw(t, "groups") {
		from[group], c.groups[group] = m.stores[group].sourceAndTarget, maps.Clone(m.now[group])
	}
	takes := []func(context.Context, sources) (backup.ID, error){m.Take, m.TakeDifferential, m.Take, m.TakeDifferential, m.TakeFull}
	c.id = must(takes[rapid.IntRange(0, len(takes)-1).Draw(t, "kind")](t.Context(), from))
	m.copies = append(m.copies, c)
	require.NoError(t, m.Verify(t.Context(), c.id))
	time.Sleep(time.Hour)
}

// lose replaces a store by its copy from a backup.
func (m *model) lose(t *rapid.T) {
	if len(m.copies) == 0 {
		t.Skip()
	}
	c := m.copies[rapid.IntRange(0, len(m.copies)-1).Draw(t, "backup")]
	for _, group := range slices.Sorted(maps.Keys(c.groups)) {
		if fresh := m.restore(t, c, group); fresh != nil && rapid.Bool().Draw(t, "replace") {
			m.stores[group], m.now[group] = *fresh, maps.Clone(c.groups[group])
		}
	}
}

func (m *model) restore(t *rapid.T, c copied, group string) *modelStore {
	fresh := newModelStore(group)
	if err := m.RestoreWithGap(t.Context(), c.id, backup.Into{group: fresh.sourceAndTarget}, 1000); err != nil {
		require.True(t, c.damaged, "%v", err)
		require.ErrorIs(t, err, backup.ErrCorrupt)
		require.Empty(t, fresh.read())
		return nil
	}
	require.True(t, maps.Equal(c.groups[group], fresh.read()), "group %s of backup %d", group, c.id)
	return &fresh
}

func (m *model) damage(t *rapid.T) {
	names := slices.DeleteFunc(must(m.files.Names()), func(name string) bool { return !strings.HasSuffix(name, ".data") })
	if len(names) == 0 || rapid.IntRange(0, 3).Draw(t, "rarely") != 3 {
		t.Skip()
	}
	name := names[rapid.IntRange(0, len(names)-1).Draw(t, "file")]
	content := m.get(name)
	content[len(content)-1]++
	m.put(name, content)
	for i := range m.copies {
		m.copies[i].damaged = true
	}
}

func (m *model) prune(t *rapid.T) {
	keep, age := rapid.IntRange(1, 4).Draw(t, "keep"), time.Duration(rapid.IntRange(0, 5).Draw(t, "hours"))*time.Hour
	var err error
	if age == 0 {
		err = m.Prune(t.Context(), keep)
	} else {
		err = m.PruneOlder(t.Context(), age, keep)
	}
	if err != nil {
		require.ErrorIs(t, err, backup.ErrCorrupt)
		require.True(t, slices.ContainsFunc(m.copies, func(c copied) bool { return c.damaged }))
		return
	}
	var kept []copied
	for i, c := range m.copies {
		needed := len(m.copies)-i <= keep || time.Since(c.taken) <= age
		for group := range c.groups {
			if !slices.ContainsFunc(m.copies[i+1:], func(later copied) bool { return later.groups[group] != nil }) {
				needed = true
				require.NotNil(t, m.restore(t, c, group), "Prune has accepted a damaged last backup")
			}
		}
		if needed {
			kept = append(kept, c)
		}
	}
	m.copies = kept
}

func (m *model) check(t *rapid.T) {
	var ids []backup.ID
	for _, c := range m.copies {
		ids = append(ids, c.id)
	}
	require.Equal(t, ids, must(m.List()))
}

func TestSetIsAListOfCopies(t *testing.T) {
	testsize.Checks(t, 15, 5000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := &model{directory: newDirectory(), stores: map[string]modelStore{}, now: map[string]map[string]string{}}
			for _, group := range modelGroups {
				m.stores[group], m.now[group] = newModelStore(group), map[string]string{}
			}
			t.Repeat(map[string]func(*rapid.T){
				"write": m.change, "take": m.backUp, "lose": m.lose, "damage": m.damage, "prune": m.prune, "": m.check,
				"write and take": func(t *rapid.T) { m.change(t); m.backUp(t) },
			})
			for _, c := range m.copies {
				for group := range c.groups {
					m.restore(t, c, group)
				}
			}
		})
	})
}
