package gossip

import (
	"slices"
	"sort"
)

// pageSize is the most messages in a page of a numbered.
const pageSize = 512

// numbered holds the kept messages of one source, sorted by number. It has pages, because each late message would shift all
// later messages of a single array. The zero value is empty.
type numbered struct {
	pages [][]*rumor // none is empty
	count int
}

// find returns the place of the first message with at least this number. Without such a message, page is len(n.pages).
func (n numbered) find(number uint64) (page, index int) {
	page = sort.Search(len(n.pages), func(i int) bool { return n.pages[i][len(n.pages[i])-1].number >= number })
	if page < len(n.pages) {
		index = sort.Search(len(n.pages[page]), func(i int) bool { return n.pages[page][i].number >= number })
	}
	return page, index
}

// from returns the first message with at least this number, or nil.
func (n numbered) from(number uint64) *rumor {
	if page, index := n.find(number); page < len(n.pages) {
		return n.pages[page][index]
	}
	return nil
}

func (n numbered) has(number uint64) bool {
	r := n.from(number)
	return r != nil && r.number == number
}

// with adds a message. Like append, it returns the new value.
func (n numbered) with(r *rumor) numbered {
	n.count++
	page, index := n.find(r.number)
	if page == len(n.pages) {
		if page == 0 || len(n.pages[page-1]) == pageSize {
			n.pages = append(n.pages, nil)
		}
		last := len(n.pages) - 1
		n.pages[last] = append(n.pages[last], r)
		return n
	}
	p := slices.Insert(n.pages[page], index, r)
	n.pages[page] = p
	if len(p) > pageSize {
		n.pages = slices.Replace(n.pages, page, page+1, slices.Clone(p[:len(p)/2]), slices.Clone(p[len(p)/2:]))
	}
	return n
}

// without removes a message that n has. Like append, it returns the new value.
func (n numbered) without(r *rumor) numbered {
	n.count--
	page, index := n.find(r.number)
	n.pages[page] = deleteAt(n.pages[page], index)
	if len(n.pages[page]) == 0 {
		n.pages = deleteAt(n.pages, page)
	}
	return n
}

// deleteAt removes one element, and shifts the shorter side. Most deletions are near an end.
func deleteAt[T any](s []T, i int) []T {
	if i >= len(s)/2 {
		return slices.Delete(s, i, i+1)
	}
	copy(s[1:], s[:i])
	clear(s[:1])
	return s[1:]
}
