// Package sorted keeps keys in order, for the scans of the stores.
package sorted

import (
	"iter"
	"slices"
	"sort"
)

// maxPage is the number of keys at which a page is split.
const maxPage = 512

// Keys is a set of keys, a B-tree with two levels. The zero value is empty. It is not safe for concurrent use.
type Keys struct {
	pages [][]string // sorted; only a single page may be empty
}

// Of returns the keys of a map.
func Of[V any](m map[string]V) *Keys {
	k := new(Keys)
	for key := range m {
		k.Insert(key)
	}
	return k
}

// locate returns the place of the first key at or above key. The place may be the end of the last page.
func (k *Keys) locate(key string) (page, i int, found bool) {
	if len(k.pages) == 0 {
		return 0, 0, false
	}
	page = sort.Search(len(k.pages)-1, func(p int) bool { return k.pages[p][len(k.pages[p])-1] >= key })
	i, found = slices.BinarySearch(k.pages[page], key)
	return page, i, found
}

// Seek returns the first key at or above from.
func (k *Keys) Seek(from string) (key string, ok bool) {
	if p, i, _ := k.locate(from); p < len(k.pages) && i < len(k.pages[p]) {
		return k.pages[p][i], true
	}
	return "", false
}

// From yields the keys at or above from. The loop must not change the set.
func (k *Keys) From(from string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for p, i, _ := k.locate(from); p < len(k.pages); p, i = p+1, 0 {
			for _, key := range k.pages[p][i:] {
				if !yield(key) {
					return
				}
			}
		}
	}
}

// Insert adds a key, unless the set has it.
func (k *Keys) Insert(key string) {
	p, i, found := k.locate(key)
	if found {
		return
	}
	if len(k.pages) == 0 {
		k.pages = [][]string{nil}
	}
	k.pages[p] = slices.Insert(k.pages[p], i, key)
	if page := k.pages[p]; len(page) == maxPage {
		k.pages = slices.Replace(k.pages, p, p+1, slices.Clone(page[:maxPage/2]), slices.Clone(page[maxPage/2:]))
	}
}

// Remove removes a key, if the set has it.
func (k *Keys) Remove(key string) {
	p, i, found := k.locate(key)
	if !found {
		return
	}
	if k.pages[p] = slices.Delete(k.pages[p], i, i+1); len(k.pages[p]) == 0 && len(k.pages) > 1 {
		k.pages = slices.Delete(k.pages, p, p+1)
	}
}
