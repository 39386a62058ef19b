package embed

import (
	"cmp"
	"context"
	_ "embed" // for the page
	"errors"
	"fmt"
	"html/template"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

func (n *Node) adminRoutes() []route {
	id := func(c *call) coterie.NodeID { return coterie.NodeID(c.r.PathValue("id")) }
	return []route{
		{"GET /{$}", "", 0, n.page},
		{"GET /metrics", "", 0, func(c *call) (any, error) { c.limitWrite(); n.metrics.ServeHTTP(c.w, c.r); return nil, nil }},
		{"GET /v1/admin/status", "", 0, func(c *call) (any, error) { return n.Overview(c.ctx), nil }},
		{"GET /v1/admin/members", "", 0, func(c *call) (any, error) { return object{"members": n.Overview(c.ctx).Members}, nil }},
		{"PUT /v1/admin/members/{id}", "address", 0, func(c *call) (any, error) { return object{}, n.Add(c.ctx, id(c), c.query.Get("address")) }},
		{"DELETE /v1/admin/members/{id}", "", 0, func(c *call) (any, error) { return object{}, n.Remove(c.ctx, id(c)) }},
		{"POST /v1/admin/members/{id}/move", "address", 0, func(c *call) (any, error) {
			return object{}, n.Move(c.ctx, id(c), c.query.Get("address"))
		}},
		{"POST /v1/admin/handover", "to", 0, func(c *call) (any, error) { return object{}, n.HandOver(c.ctx, coterie.NodeID(c.query.Get("to"))) }},
		{"POST /v1/admin/compare", "", hasNote, func(c *call) (any, error) { return object{"equal": true}, n.Compare(c.ctx) }},
		{"POST /v1/admin/recover", "voters", endless, func(c *call) (any, error) {
			ctx, cancel := context.WithTimeout(c.ctx, 15*n.cfg.ElectionTimeout)
			defer cancel()
			return object{}, n.UnsafeRecover(ctx, convert(words(c.query.Get("voters")), func(s string) coterie.NodeID { return coterie.NodeID(s) })...)
		}},
		{"POST /v1/admin/compact", "keep_history", 0, func(c *call) (any, error) {
			keepHistory := c.flag("keep_history")
			return act(c, func() error { return n.compact(c.ctx, keepHistory) })
		}},
		{"GET /v1/admin/backup", "", endless, n.backUp},
		{"POST /v1/admin/restore", "gap", endless | hasBody, func(c *call) (any, error) {
			defer c.discardBody()
			gap := c.number("gap", 64)
			c.require(gap > 0, "gap is required: the numbers of the cluster continue so far above those of the backup")
			return act(c, func() error {
				if err := n.Ready(c.ctx); err != nil {
					return fmt.Errorf("%w: %w", coterie.ErrNoQuorum, err)
				}
				err := n.Restore(c.ctx, c, gap)
				_, newer := errors.AsType[*coterie.FormatError](err)
				c.require(!newer && !errors.Is(err, wire.ErrMalformed), "%v", err)
				return cmp.Or(c.err, err)
			})
		}},
	}
}

func (n *Node) backUp(c *call) (any, error) {
	ctx, cancel := context.WithTimeout(c.ctx, defaultTimeout)
	defer cancel()
	view, err := n.Freeze(ctx)
	if err != nil {
		return nil, err
	}
	c.w.Header().Set("Content-Type", "application/octet-stream")
	c.w.Header().Set("Coterie-Origin", fmt.Sprintf("%016x", view.(frozen).origin))
	if _, err := view.Write(c.ctx, 0, c); cmp.Or(err, view.Close()) != nil {
		panic(http.ErrAbortHandler) // the status has left, so only a broken connection tells the caller
	}
	return nil, nil
}

//go:embed page.html
var pageText string

var pageTemplate = sync.OnceValue(func() *template.Template {
	share := func(f Fill) float64 { return float64(f.Bytes) / float64(f.MaxBytes) }
	return template.Must(template.New("").Funcs(template.FuncMap{"share": share, "queueRows": queueRows}).Parse(pageText))
})

type queueRow struct {
	Name  string
	Depth int
	Dead  string
}

// queueRows leaves out each default dead-letter queue while it is empty. The row of its queue has the count.
func queueRows(depths map[string]int) (rows []queueRow) {
	const suffix = ".dead"
	for _, name := range slices.Sorted(maps.Keys(depths)) {
		owner, dead := strings.CutSuffix(name, suffix)
		if _, owned := depths[owner]; dead && owned && depths[name] == 0 {
			continue
		}
		row := queueRow{name, depths[name], "–"}
		if letters, ok := depths[name+suffix]; ok {
			row.Dead = strconv.Itoa(letters)
		}
		rows = append(rows, row)
	}
	return rows
}

func (n *Node) page(c *call) (any, error) {
	c.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	c.w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; img-src data:; frame-ancestors 'none'")
	overview := n.Overview(c.ctx)
	c.limitWrite()
	_ = pageTemplate().Execute(c.w, overview) // the caller has left
	return nil, nil
}
